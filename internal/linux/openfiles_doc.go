// Package openfiles finds the process that has a file, a directory tree or a mount open. It scans
// /proc, never sends a request to a FUSE daemon, and ignores the calling process.
package linux

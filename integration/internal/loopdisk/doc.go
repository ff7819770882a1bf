// Package loopdisk provides disks whose requests a test can intercept. A disk is a file
// system on a loop device. The device's image is the only file of a small FUSE file system, which a
// child process serves. That process can log, delay, block or fail each request.
//
// The process reads commands from stdin, one per line, and responds on stdout. It never accesses
// files in its own mount.
package loopdisk

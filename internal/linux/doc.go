// Package linux wraps the system calls of tierfs, and reads /proc. The packages below it have durable
// changes of files, the mount table, cgroups, and the control of a disk's load.
//
// The wrappers access files relative to an open directory, retry on EINTR, and return a *fs.PathError
// that names the file. They never follow a symlink or leave the directory. They do not make changes
// durable; package durable does.
package linux

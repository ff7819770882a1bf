// Package loopdisk makes disks on which every request passes through a test: an ext4 on a loop
// device, over the one file of a small FUSE file system that a child process serves. What that
// process does with a request is its own business: write it down, hold it, fail it.
//
// The process takes orders, one a line, on its stdin, and answers on its stdout. It touches nothing
// below its own mount.
package loopdisk

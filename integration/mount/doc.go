// Package mount tests the life of a mount: adoption of an existing broker, decommissioning, refused
// mounts, damaged backing directories, ownership of copied disks, and the programs and containers
// around a mount.
package mount

package durable

import (
	"strings"

	"golang.org/x/sys/unix"
)

// RenameNoReplace is like Rename, but fails with EEXIST if newName exists.
//
// Deprecated: tierfs does not use this function.
func RenameNoReplace(oldDir int, oldName string, newDir int, newName string) error {
	return disk{}.rename(oldDir, oldName, newDir, newName, unix.RENAME_NOREPLACE)
}

// MkdirAll calls Mkdir for each component of path. The path is relative to dir, its components are
// separated by single slashes, and ".." is rejected. A crash can leave only the first components
// created.
//
// Deprecated: tierfs does not use this function. Call Mkdir for each component.
func MkdirAll(dir int, path string, perm uint32) (fd int, err error) {
	return disk{}.mkdirAll(dir, path, perm)
}

func (d disk) mkdirAll(dir int, path string, perm uint32) (int, error) {
	fd := dir
	for component := range strings.SplitSeq(path, "/") {
		child, err := d.mkdir(fd, component, perm)
		if fd != dir {
			d.close(fd)
		}
		if err != nil {
			return -1, err
		}
		fd = child
	}
	return fd, nil
}

// SweepTemp is a released name.
//
// Deprecated: Use [RemoveTemp].
func SweepTemp(dir int) error {
	return RemoveTemp(dir)
}

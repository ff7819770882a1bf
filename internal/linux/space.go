package linux

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Space describes a disk's capacity in bytes and inodes. It ignores quotas, whose exhaustion shows only
// when a write fails.
type Space struct {
	Size      int64
	Free      int64 // available to root, and so to tierfs
	Available int64 // available to all users
	// Inodes and FreeInodes are 0 if the file system does not count its inodes, as btrfs does not.
	Inodes, FreeInodes int64
	// Full is set if there is no free block or no free inode.
	Full bool
}

// maxInodes keeps calculations with the number of inodes from overflowing.
const maxInodes = 1 << 48

// SpaceOf returns the space of the file system that contains an open file or directory.
func SpaceOf(fd int) (Space, error) {
	var st unix.Statfs_t
	if err := Retry(func() error { return unix.Fstatfs(fd, &st) }); err != nil {
		return Space{}, err
	}
	if st.Ffree > st.Files { // some network file systems report placeholders
		st.Files, st.Ffree = 0, 0
	}
	return Space{
		Size:       int64(st.Blocks) * st.Bsize,
		Free:       int64(st.Bfree) * st.Bsize,
		Available:  int64(st.Bavail) * st.Bsize,
		Inodes:     int64(min(st.Files, maxInodes)),
		FreeInodes: int64(min(st.Ffree, maxInodes)),
		Full:       (st.Blocks > 0 && st.Bfree == 0) || (st.Files > 0 && st.Ffree == 0),
	}, nil
}

// NoSpace reports whether err means that a disk or a quota is exhausted.
func NoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

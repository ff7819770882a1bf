package reserve

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/base/sys"
)

// Space describes a disk's capacity in bytes. It ignores quotas, whose exhaustion shows only when a
// write fails.
type Space struct {
	Size      int64
	Free      int64 // available to root, and so to tierfs
	Available int64 // available to all users
	// Full is set if there is no free block or no free inode.
	Full bool
}

// SpaceOf returns the space of the file system that contains an open file or directory.
func SpaceOf(fd int) (Space, error) {
	var st unix.Statfs_t
	if err := sys.Retry(func() error { return unix.Fstatfs(fd, &st) }); err != nil {
		return Space{}, err
	}
	return Space{
		Size:      int64(st.Blocks) * st.Bsize,
		Free:      int64(st.Bfree) * st.Bsize,
		Available: int64(st.Bavail) * st.Bsize,
		// btrfs reports no inode counts
		Full: (st.Blocks > 0 && st.Bfree == 0) || (st.Files > 0 && st.Ffree == 0),
	}, nil
}

// NoSpace reports whether err means that a disk or a quota is exhausted.
func NoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// SegmentSpaceError reports a lack of space for a whole segment. The reserve is not used in this case, because
// the failing attempts would only exhaust it.
type SegmentSpaceError struct{ Err error }

func (e *SegmentSpaceError) Error() string { return e.Err.Error() }
func (e *SegmentSpaceError) Unwrap() error { return e.Err }

func isSegmentSpaceError(err error) bool {
	_, large := errors.AsType[*SegmentSpaceError](err)
	return large
}

// CheckSpace fails with a [*SegmentSpaceError] if the disk lacks the blocks that an open file needs to reach size
// bytes.
func CheckSpace(fd int, size int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", "", err)
	}
	disk, err := SpaceOf(fd)
	if err != nil {
		return sys.PathError("statfs", "", err)
	}
	if missing := size - st.Blocks*512; missing > disk.Free {
		return &SegmentSpaceError{fmt.Errorf("%d more bytes are needed, %d are free: %w", missing, disk.Free, unix.ENOSPC)}
	}
	return nil
}

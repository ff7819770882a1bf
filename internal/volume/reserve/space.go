package reserve

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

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
		return linux.PathError("stat", "", err)
	}
	disk, err := linux.SpaceOf(fd)
	if err != nil {
		return linux.PathError("statfs", "", err)
	}
	if missing := size - st.Blocks*512; missing > disk.Free {
		return &SegmentSpaceError{fmt.Errorf("%d more bytes are needed, %d are free: %w", missing, disk.Free, unix.ENOSPC)}
	}
	return nil
}

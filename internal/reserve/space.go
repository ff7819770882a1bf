package reserve

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/sys"
)

// Space is how much room a disk has, in bytes. Quotas are not in it: that one is used up shows only when a write fails.
type Space struct {
	Size      int64
	Free      int64 // for root, and so for tierfs
	Available int64 // for everybody
	// Full: not a single block is free, or not a single inode.
	Full bool
}

// SpaceOf asks for the room of the disk that an open file or directory is on.
func SpaceOf(fd int) (Space, error) {
	var st unix.Statfs_t
	if err := sys.Retry(func() error { return unix.Fstatfs(fd, &st) }); err != nil {
		return Space{}, err
	}
	return Space{
		Size:      int64(st.Blocks) * st.Bsize,
		Free:      int64(st.Bfree) * st.Bsize,
		Available: int64(st.Bavail) * st.Bsize,
		Full:      st.Blocks > 0 && st.Bfree == 0 || st.Files > 0 && st.Ffree == 0, // btrfs counts no inodes
	}, nil
}

// NoSpace reports whether an error says that a disk, or a quota of it, is used up.
func NoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// Large is a lack of room for a whole segment. The reserve does not help there: it would be used up by tries that fail.
type Large struct{ Err error }

func (e *Large) Error() string { return e.Err.Error() }
func (e *Large) Unwrap() error { return e.Err }

func isLarge(err error) bool {
	_, large := errors.AsType[*Large](err)
	return large
}

// RoomFor fails with a [*Large] if the disk has no room for the blocks that an open file needs to have size bytes.
func RoomFor(fd int, size int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", "", err)
	}
	disk, err := SpaceOf(fd)
	if err != nil {
		return sys.PathError("statfs", "", err)
	}
	if missing := size - st.Blocks*512; missing > disk.Free {
		return &Large{fmt.Errorf("%d more bytes are needed, %d are free: %w", missing, disk.Free, unix.ENOSPC)}
	}
	return nil
}

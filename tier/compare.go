package tier

import (
	"context"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// hasSegment reports whether the backing file, which is open as fd, is a complete and intact copy
// of a marker's segment. It does not use the store; see [remote.Segment.IsLocalCopy].
func (f *File) hasSegment(ctx context.Context, fd int, rec marker.Record) (bool, error) {
	stored, err := f.v.uploadOf(rec)
	if err != nil {
		return false, err
	}
	return isLocalCopy(ctx, fd, stored)
}

// equalsObject is like hasSegment, but guarantees that reads from the store would return exactly
// the file's bytes. For an attached segment that takes a download, unless the object is known to be
// lost, which available says.
func (f *File) equalsObject(ctx context.Context, fd int, rec marker.Record, available bool) (bool, error) {
	stored, err := f.v.uploadOf(rec)
	if err != nil {
		return false, err
	}
	if available {
		digest, intact, err := stored.ServedDigest(ctx, f.v.opt.Store)
		if !intact || err != nil {
			return false, err
		}
		stored.Shift, stored.Record.LogHash = 0, digest
	}
	return isLocalCopy(ctx, fd, stored)
}

func isLocalCopy(ctx context.Context, fd int, stored remote.Segment) (bool, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Size != stored.Record.Size {
		return false, err
	}
	defer FindCold(fd, st.Size).Drop()
	return stored.IsLocalCopy(sys.WithContext(ctx, io.NewSectionReader(sys.Reader(fd), 0, st.Size)))
}

package reader

import (
	"cmp"
	"context"
	"errors"
	"io"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/marker"
)

// IsLocalCopy reports whether the backing file, which is open as fd, is a complete and intact copy
// of a marker's segment. It does not use the store; see remote.Segment.IsLocalCopy.
func (r *Reader) IsLocalCopy(ctx context.Context, fd int, rec marker.Marker) (bool, error) {
	stored, err := r.UploadOf(rec)
	if err != nil {
		return false, err
	}
	return compareFile(ctx, fd, rec.Size, func(file io.Reader) (bool, error) {
		return stored.IsLocalCopy(r.opt.Store, file)
	})
}

// ErrObjectUnusable means that a valid local file has a missing, archived or damaged object.
var ErrObjectUnusable = errors.New("the object cannot be compared with the segment")

// EqualsObject is like IsLocalCopy, but guarantees that reads from the store would return exactly
// the file's bytes. For an attached segment that passes IsLocalCopy, that takes a download, unless the
// object is known to be lost, which available says.
func (r *Reader) EqualsObject(ctx context.Context, fd int, rec marker.Marker, available bool) (bool, error) {
	stored, err := r.UploadOf(rec)
	if err != nil {
		return false, err
	}
	same, err := r.IsLocalCopy(ctx, fd, rec)
	if !same || !available || stored.Shift == 0 {
		return same, err
	}

	original, intact, err := stored.Original(ctx, r.opt.Store)
	if !intact || err != nil {
		return false, cmp.Or(err, ErrObjectUnusable)
	}
	return compareFile(ctx, fd, rec.Size, original.IsCopy)
}

// compareFile passes the content of a file to isCopy, if the file has size bytes.
func compareFile(ctx context.Context, fd int, size int64, isCopy func(io.Reader) (bool, error)) (bool, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Size != size {
		return false, err
	}
	defer linux.FindCold(fd, st.Size).Drop()
	return isCopy(diskpacer.Scan(ctx, fd, st.Size))
}

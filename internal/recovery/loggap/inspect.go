package loggap

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/segment"
)

// A gap is the offsets from end up to, but without, next, which a rolled segment lacks.
type gap struct {
	end, next uint64
	lost      bool // the files show that the segment once had some of them
	sparse    bool // the segment also has gaps between its batches
}

// String returns the first and the last missing offset.
func (g gap) String() string { return fmt.Sprintf("%d-%d", g.end, g.next-1) }

// An indexFormat describes the entries of one of Kafka's indexes.
type indexFormat struct {
	suffix   string
	size     int
	offsetAt int // position of the offset, relative to the segment's base offset
}

var (
	offsetIndex = indexFormat{storefmt.IndexSuffix, 8, 0}
	timeIndex   = indexFormat{".timeindex", 12, 8}
)

// last returns the last entry before the zero padding, or nil.
func (f indexFormat) last(index []byte) []byte {
	for n := len(index) / f.size; n > 0; n-- {
		if entry := index[(n-1)*f.size : n*f.size]; slices.Max(entry) != 0 {
			return entry
		}
	}
	return nil
}

// readLast returns the last entry of a segment's index, or nil if there is none.
func (f indexFormat) readLast(dir int, base uint64) ([]byte, error) {
	index, err := durable.ReadFile(dir, segment.FormatBaseOffset(base)+f.suffix, math.MaxInt32)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return f.last(index), err
}

// inspect returns the gap after a segment, or nil. For a complete segment it reads only the offset
// index and the batch headers after the last index entry.
func inspect(ctx context.Context, dir int, s span) (*gap, error) {
	fd, err := sys.Open(dir, backing.SegmentName(s.base),
		unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	entry, err := offsetIndex.readLast(dir, s.base)
	if err != nil {
		return nil, err
	}
	if entry != nil {
		if g, err := walk(ctx, fd, int64(binary.BigEndian.Uint32(entry[4:])), s); g == nil {
			return nil, err
		}
	}
	g, err := walk(ctx, fd, 0, s) // a repair does not rely on a position from the index
	if g == nil {
		return nil, err
	}
	for _, f := range []indexFormat{offsetIndex, timeIndex} {
		if entry, err = f.readLast(dir, s.base); err != nil {
			return nil, err
		}
		if entry != nil && s.base+uint64(binary.BigEndian.Uint32(entry[f.offsetAt:])) >= g.end {
			g.lost = true
		}
	}
	return g, nil
}

// walk reads the batch headers from a position on, and returns the gap after the last complete
// batch, or nil.
func walk(ctx context.Context, fd int, from int64, s span) (*gap, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, sys.PathError("stat", "", err)
	}
	g := &gap{end: s.base, next: s.next}
	err := segment.Headers(sys.Reader(fd), from, st.Size, segment.Kafka, func(b segment.Batch) error {
		g.end, g.sparse = b.Last+1, g.sparse || b.Base != g.end
		return ctx.Err()
	})
	switch {
	case errors.Is(err, segment.ErrTorn), errors.Is(err, segment.ErrNotBatch):
		g.lost = true // Kafka's recovery would truncate here, and delete the later segments
	case err != nil:
		return nil, err
	}
	if g.end >= g.next {
		return nil, nil
	}
	return g, nil
}

package loggap

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// A gap is the offsets from end up to, but without, next, which a rolled segment lacks.
type gap struct {
	end, next uint64
	lost      bool // the files show that the segment once had some of them
	sparse    bool // the segment also has gaps between its batches
}

// String returns the first and the last missing offset.
func (g gap) String() string { return fmt.Sprintf("%d-%d", g.end, g.next-1) }

// readIndex returns an index file of a segment, or nil if there is none.
func readIndex(dir int, base uint64, suffix string) ([]byte, error) {
	index, err := durable.ReadFile(dir, segment.FormatBaseOffset(base)+suffix, math.MaxInt32)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return index, err
}

// inspect returns the gap after a segment, or nil. For a complete segment it reads only the offset
// index and the batch headers after the last index entry.
func inspect(ctx context.Context, dir int, s span) (*gap, error) {
	fd, err := linux.Open(dir, backing.SegmentName(s.base),
		unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	index, err := readIndex(dir, s.base, bucket.IndexSuffix)
	if err != nil {
		return nil, err
	}
	var indexedEnd uint64 // the offset after the last one that an index names
	offsets := kafka.OffsetIndex(index)
	if n := offsets.Len(); n > 0 {
		last := offsets.At(n - 1)
		indexedEnd = s.base + uint64(last.Relative) + 1
		if g, err := walk(ctx, fd, int64(last.Position), s); g == nil {
			return nil, err
		}
	}
	g, err := walk(ctx, fd, 0, s) // a repair does not rely on a position from the index
	if g == nil {
		return nil, err
	}

	index, err = readIndex(dir, s.base, bucket.TimeIndexSuffix)
	if err != nil {
		return nil, err
	}
	times := kafka.TimeIndex(index)
	if n := times.Len(); n > 0 {
		indexedEnd = max(indexedEnd, s.base+uint64(times.At(n-1).Relative)+1)
	}
	g.lost = g.lost || indexedEnd > g.end
	return g, nil
}

// walk reads the batch headers from a position on, and returns the gap after the last complete
// batch, or nil.
func walk(ctx context.Context, fd int, from int64, s span) (*gap, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, linux.PathError("stat", "", err)
	}
	g := &gap{end: s.base, next: s.next}
	err := segment.Headers(linux.Reader(fd), from, st.Size, segment.Kafka, func(b segment.Batch) error {
		g.sparse = g.sparse || b.Base != g.end
		g.end = max(g.end, b.Last+1) // a program may have appended older batches, which takes no offset away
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

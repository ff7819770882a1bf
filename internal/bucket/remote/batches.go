package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// maxUnindexed is the longest range without an index entry that the chunk cache downloads as a
	// whole. The batches of a longer range are located by their headers.
	maxUnindexed = 64 << 20
	// headerWindow is the size of each request of that search.
	headerWindow = 8 << 20
)

// An IndexLoader returns batch positions of a segment in ascending order, beginning with 0. It
// returns none if the segment has no usable index, and fails only if a later call may succeed.
type IndexLoader func(ctx context.Context) ([]int64, error)

// withBatchChecks makes the chunk cache verify all bytes of o, which describes s, with the checksums
// of the segment's batches. index is nil if no index may be used.
func (c Cache) withBatchChecks(o chunkcache.Object, s Segment, format segment.Format, index IndexLoader) chunkcache.Object {
	first, last := s.Marker.Start, s.Marker.End
	o.Check = func(data []byte) (int64, error) { return segment.Check(data, format, first, last) }
	o.Index = func(ctx context.Context) (starts []int64, err error) {
		if index != nil {
			starts, err = index(ctx)
		}
		if err != nil {
			return nil, err
		}
		if len(starts) == 0 {
			starts = []int64{0}
		}
		return c.completeIndex(ctx, s, format, starts, maxUnindexed)
	}
	return o
}

// completeIndex adds batch positions to starts wherever two of them are more than maxGap apart. The
// headers that it follows are not verified, but a wrong position only makes the later read fail.
func (c Cache) completeIndex(ctx context.Context, s Segment, format segment.Format, starts []int64, maxGap int64) ([]int64, error) {
	log := &windowReader{
		ctx:    objstore.WithPriority(ctx, objstore.Waiting),
		chunks: c.Chunks,
		reader: &Reader{segment: s, store: c.Store, tables: c.Tables},
	}
	var complete []int64
	for i, end := range append(slices.Clone(starts[1:]), s.Marker.Size) {
		complete = append(complete, starts[i])
		if end-starts[i] <= maxGap {
			continue
		}
		err := segment.Headers(log, starts[i], end, format, func(b segment.Batch) error {
			if b.Position+b.Size-complete[len(complete)-1] > startSpacing && b.Position > starts[i] {
				complete = append(complete, b.Position)
			}
			return nil
		})
		if err != nil && (log.err == nil || errors.Is(log.err, ErrCorrupt)) {
			return nil, fmt.Errorf("%w: %s: %w", objstore.ErrBadObject, s.Key(), err)
		}
		if err != nil {
			return nil, err
		}
	}
	return complete, nil
}

// windowReader serves small reads at ascending positions of a segment with few requests.
type windowReader struct {
	ctx    context.Context
	chunks *chunkcache.Cache // whose readers wait for the requests
	reader *Reader
	at     int64 // the position of window
	window []byte
	err    error // of the last request
}

func (w *windowReader) ReadAt(p []byte, off int64) (int, error) {
	if off < w.at || off+int64(len(p)) > w.at+int64(len(w.window)) {
		w.at = off
		w.err = w.chunks.Monitor(w.reader.segment.cacheKey(), func(store objstore.Store) (err error) {
			w.window, err = w.reader.readFrom(w.ctx, store, off, min(headerWindow, w.reader.segment.Marker.Size-off))
			return err
		})
	}
	return copy(p, w.window[off-w.at:]), w.err
}

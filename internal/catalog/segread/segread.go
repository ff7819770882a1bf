// Package segread reads ranges of a catalog's segments through a private chunk cache. It verifies
// the bytes, and falls back to other copies. The read-only mount and the read replica share it.
package segread

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ID identifies the served bytes of a segment among all versions of its log.
func ID(s *catalog.Segment) string {
	stored := s.Copies[0].Stored()
	return fmt.Sprintf("%d %x %d", s.Start, stored.Marker.LogHash, stored.Shift)
}

// Log opens the segments of a log.
type Log struct {
	*catalog.Reader
	Cache remote.Cache
	// Boundaries returns ascending positions at which batches of a segment begin. It may omit any.
	Boundaries func(context.Context, *catalog.Segment) ([]int64, error)
	// Switched is called when another copy of a segment has replaced a faulty one.
	Switched func(s *catalog.Segment, fault error)
}

// Segment is an open segment. It needs no closing, and is safe for concurrent use.
type Segment struct {
	log   Log
	of    *catalog.Segment
	order atomic.Pointer[[]chunkcache.Object] // begins with the copy that was last read successfully
}

// Open opens a segment of the log or of its tail. It sends no request.
func (l Log) Open(s *catalog.Segment) *Segment {
	var objects []chunkcache.Object
	i := slices.Index(l.Segments, s)
	for _, one := range s.Copies {
		objects = append(objects, l.object(s, i, one.Stored()))
	}

	open := &Segment{log: l, of: s}
	open.order.Store(&objects)
	return open
}

// ReadAt fills p with the served bytes at off. It tries each copy once, and returns the first error
// if all fail. That error is an object fault unless the store is unavailable.
func (s *Segment) ReadAt(ctx context.Context, p []byte, off int64) error {
	order := *s.order.Load()
	var faults []error
	err := remote.TryEach(order, func(o chunkcache.Object) error {
		err := s.log.Cache.Chunks.ReadAt(ctx, o, p, off)
		isFault := err != nil && !objstore.IsOutage(err) && ctx.Err() == nil
		if isFault { // another copy may need another key or permission
			return objstore.Fault(err)
		}
		return err
	}, func(_ chunkcache.Object, fault error) { faults = append(faults, fault) })
	if err != nil || len(faults) == 0 {
		return err
	}

	rotated := slices.Concat(order[len(faults):], order[:len(faults)])
	if previous := *s.order.Swap(&rotated); previous[0].Key != rotated[0].Key {
		s.log.Switched(s.of, faults[0])
	}
	return nil
}

// object describes an upload of a segment for the chunk cache, including how to verify it. i is the
// segment's index in the log, or -1 for a segment of the tail.
func (l Log) object(s *catalog.Segment, i int, stored remote.Segment) chunkcache.Object {
	index := func(ctx context.Context) ([]int64, error) { return l.Boundaries(ctx, s) }
	o := l.Cache.VerifiedObject(stored, l.Format(), index, l.Cache.BlockChecksums)
	o.RandomAccess = true
	if i < 0 || i+1 == len(l.Segments) {
		return o
	}

	later := l.Segments[i+1:]
	o.Next = func() (chunkcache.Object, bool) { return l.object(later[0], i+1, later[0].Copies[0].Stored()), true }
	o.Following = func() (n int64) {
		for _, one := range later {
			n += one.Size
		}
		return n
	}
	return o
}

package bucketfs

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/segment"
)

// segmentFile is a segment of a listing.
type segmentFile struct {
	*listing
	*catalog.Segment
	index    int    // in the log's segments
	id       string // identifies the served bytes
	modified time.Time
	unusable atomic.Pointer[error] // why its sidecar files can be neither read nor rebuilt
}

func newSegmentFile(l *listing, index int) *segmentFile {
	s := &segmentFile{listing: l, Segment: l.log.Segments[index], index: index, modified: l.started}
	stored := s.Copies[0].Stored()
	s.id = fmt.Sprintf("%d %x %d", s.Start, stored.Marker.LogHash, stored.Shift)
	if stored.Marker.MaxTimestamp > 0 {
		s.modified = time.UnixMicro(stored.Marker.MaxTimestamp)
	}
	return s
}

// wrap adds the partition and the offsets to an error.
func (s *segmentFile) wrap(err error) error {
	if errors.Is(err, objstore.ErrNotFound) {
		err = fmt.Errorf("the segment was deleted from the store: %w", err)
	}
	return fmt.Errorf("%s: offsets %d to %d: %w", s.path, s.Start, s.End, err)
}

// open returns the reader of an open segment. If all of the segment's copies fail, the reader tries
// those that the current tree has for the same bytes.
func (s *segmentFile) open(context.Context) (readFunc, error) {
	var current atomic.Pointer[copies]
	current.Store(s.copies())
	return func(ctx context.Context, p []byte, off int64) error {
		c := current.Load()
		err := c.read(ctx, p, off)
		if objread.IsObjectFault(err) {
			// If the lookup fails, the error of the read is the one to report.
			e, _ := s.bucket.find(ctx, path.Join(s.path, backing.SegmentName(s.Start)))
			if e != nil && e.id == s.id && e.segment != c.of {
				c = e.segment.copies()
				current.Store(c)
				err = c.read(ctx, p, off)
			}
		}
		if err != nil {
			return s.wrap(err)
		}
		return nil
	}, nil
}

// copies are the uploads from which an open segment is read.
type copies struct {
	of    *segmentFile
	order atomic.Pointer[[]chunkcache.Object] // begins with the one that was last read successfully
}

func (s *segmentFile) copies() *copies {
	var objects []chunkcache.Object
	for _, one := range s.Copies {
		objects = append(objects, s.object(one.Stored()))
	}
	c := &copies{of: s}
	c.order.Store(&objects)
	return c
}

// read tries each copy once, and returns the first error if all fail.
func (c *copies) read(ctx context.Context, p []byte, off int64) error {
	order := *c.order.Load()
	var faults []error
	err := remote.TryEach(order, func(o chunkcache.Object) error {
		err := c.of.chunks.ReadAt(ctx, o, p, off)
		if err != nil && !objread.IsOutage(err) { // another copy may need another key or permission
			return objread.Fault(err)
		}
		return err
	}, func(_ chunkcache.Object, fault error) { faults = append(faults, fault) })
	if n := len(faults); err == nil && n > 0 {
		rotated := slices.Concat(order[n:], order[:n])
		if previous := *c.order.Swap(&rotated); previous[0].Key != rotated[0].Key {
			c.of.Log.Warn("reading another copy of a segment", "err", c.of.wrap(faults[0]))
		}
	}
	return err
}

// object describes an upload of the segment for the chunk cache, including how to verify it.
func (s *segmentFile) object(stored remote.Segment) chunkcache.Object {
	cache := remote.Cache{Chunks: s.chunks, Store: s.Catalog.Store}
	format := s.log.Format()
	index := func(ctx context.Context) ([]int64, error) { return s.boundaries(ctx, format) }
	o := cache.VerifiedObject(stored, format, index, cache.BlockChecksums)
	o.RandomAccess = true
	if s.index+1 < len(s.segments) {
		next := s.segments[s.index+1]
		o.Next = func() (chunkcache.Object, bool) { return next.object(next.Copies[0].Stored()), true }
		o.Following = s.followingBytes
	}
	return o
}

// followingBytes returns the size of the log's later segments.
func (s *segmentFile) followingBytes() (n int64) {
	for _, later := range s.segments[s.index+1:] {
		n += later.Size
	}
	return n
}

// boundaries returns the batch positions in the segment's index, or none if the broker's index was
// invalid at the upload.
func (s *segmentFile) boundaries(ctx context.Context, format segment.Format) ([]int64, error) {
	files, err := s.log.Sidecars(ctx, s.index)
	if err != nil {
		return nil, err
	}
	starts, _ := segment.Boundaries(files[storefmt.IndexSuffix], s.Size, format)
	return starts, nil
}

package bucketfs

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/segread"
	"github.com/tierfs/tierfs/internal/objstore"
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
	s.id = segread.ID(s.Segment)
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
	var current atomic.Pointer[openSegment]
	current.Store(s.openCopies())
	return func(ctx context.Context, p []byte, off int64) error {
		c := current.Load()
		err := c.ReadAt(ctx, p, off)
		if objstore.IsObjectFault(err) {
			// If the lookup fails, the error of the read is the one to report.
			e, _ := s.fileSystem.find(ctx, path.Join(s.path, backing.SegmentName(s.Start)))
			if e != nil && e.id == s.id && e.segment != c.of {
				c = e.segment.openCopies()
				current.Store(c)
				err = c.ReadAt(ctx, p, off)
			}
		}
		if err != nil {
			return s.wrap(err)
		}
		return nil
	}, nil
}

// openSegment reads the copies that one listing has of a segment.
type openSegment struct {
	*segread.Segment
	of *segmentFile
}

func (s *segmentFile) openCopies() *openSegment {
	log := segread.Log{
		Reader: s.log, Cache: remote.Cache{Chunks: s.chunks, Store: s.Catalog.Store}, Boundaries: s.boundaries,
		Switched: func(_ *catalog.Segment, fault error) {
			s.Log.Warn("reading another copy of a segment", "err", s.wrap(fault))
		},
	}
	return &openSegment{log.Open(s.Segment), s}
}

// boundaries returns the batch positions in the index of a segment, or none if the broker's index was
// invalid at the upload.
func (l *listing) boundaries(ctx context.Context, s *catalog.Segment) ([]int64, error) {
	files, err := l.log.Sidecars(ctx, slices.Index(l.log.Segments, s))
	if err != nil {
		return nil, err
	}
	starts, _ := segment.Boundaries(files[bucket.IndexSuffix], s.Size, l.log.Format())
	return starts, nil
}

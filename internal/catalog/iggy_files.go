package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// iggySidecars is [Reader.Sidecars] for Iggy. It also rebuilds an index that is empty or torn, with which
// every startup would read the whole segment.
func (r *Reader) iggySidecars(ctx context.Context, s *Segment) (map[string][]byte, error) {
	files, cause := r.copies.storedSidecars(ctx, s)
	switch {
	case cause == nil && (iggy.IndexFits(files[bucket.IndexSuffix], s.Size) || !s.Copies[0].verified()):
		return files, nil
	case cause == nil:
		cause = errors.New("the uploaded index does not match the segment")
	case !errors.Is(cause, errSidecar):
		return nil, cause
	}
	var index []byte
	err := r.Read(ctx, s, func(from io.Reader) (err error) {
		if index, err = iggy.BuildIndex(from, s.Size, s.Start); damaged(err) {
			return fmt.Errorf("%w: %w", errDigest, err)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	r.add(SidecarRebuilt, s.Start, s.End, "the index of offsets %d to %d was rebuilt from the messages: %v", s.Start, s.End, cause)
	return map[string][]byte{bucket.IndexSuffix: index}, nil
}

// damaged reports whether an error is about a segment's bytes, and not about reading them.
func damaged(err error) bool {
	return errors.Is(err, segment.ErrTorn) || errors.Is(err, segment.ErrNotBatch) ||
		errors.Is(err, segment.ErrChecksum) || errors.Is(err, segment.ErrOrder)
}

// StartFile returns the start file of a segment: the pages that the broker reads at startup, taken
// from the preferred copy. rec is the marker that the file belongs to. The result is nil if the
// pages cannot be kept. StartFile fails with ErrUnusable if the copy is unreadable or damaged.
func (r *Reader) StartFile(ctx context.Context, s *Segment, rec marker.Marker, index []byte) ([]byte, error) {
	broker, err := layout.Find(r.Layout, 0)
	if err != nil {
		return nil, err
	}
	c := s.Copies[0]
	log := &objectReader{ctx: ctx, from: c.segment().Reader(r.c.opt.Store), size: s.Size}
	var content []byte
	ranges, err := broker.BootRanges(index, log, s.Size)
	if err == nil {
		content, err = backing.NewStartFile(rec, log, ranges)
	}
	switch {
	case err == nil:
		return content, nil
	case objstore.IsObjectFault(log.failed), log.failed == nil && damaged(err) && c.verified():
		r.reject(c, err)
		return nil, fmt.Errorf("offsets %d to %d: %w", s.Start, s.End, ErrUnusable)
	case log.failed != nil:
		return nil, log.failed
	}
	r.add(BadObject, s.Start, s.End, "the server's startup will read offsets %d to %d from the store: %v", s.Start, s.End, err)
	return nil, nil
}

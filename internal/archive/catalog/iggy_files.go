package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/iggylog"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// iggySidecars is [Log.Sidecars] for Iggy. It also rebuilds an index that is empty or torn, with which
// every startup would read the whole segment.
func (l *Log) iggySidecars(ctx context.Context, s *Segment) (map[string][]byte, error) {
	files, cause := l.storedSidecars(ctx, s)
	switch {
	case cause == nil && (iggylog.IndexFits(files[storefmt.IndexSuffix], s.Size) || !s.Copies[0].verified()):
		return files, nil
	case cause == nil:
		cause = errors.New("the uploaded index does not match the segment")
	case !errors.Is(cause, errSidecar):
		return nil, cause
	}
	var index []byte
	err := l.Read(ctx, s, func(r io.Reader) (err error) {
		if index, err = iggylog.BuildIndex(r, s.Size, s.Start); damaged(err) {
			return fmt.Errorf("%w: %w", errDigest, err)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	l.add(SidecarRebuilt, s.Start, s.End, "the index of offsets %d to %d was rebuilt from the messages: %v", s.Start, s.End, cause)
	return map[string][]byte{storefmt.IndexSuffix: index}, nil
}

// damaged reports whether an error is about a segment's bytes, and not about reading them.
func damaged(err error) bool {
	return errors.Is(err, segment.ErrTorn) || errors.Is(err, segment.ErrNotBatch) ||
		errors.Is(err, segment.ErrChecksum) || errors.Is(err, segment.ErrOrder)
}

// StartFile returns the start file of a segment: the pages that the broker reads at startup, taken
// from the preferred copy. rec is the marker that the file belongs to. The result is nil if the
// pages cannot be kept. StartFile fails with ErrUnusable if the copy is unreadable or damaged.
func (l *Log) StartFile(ctx context.Context, s *Segment, rec marker.Marker, index []byte) ([]byte, error) {
	broker, err := layout.Find(l.Layout, 0)
	if err != nil {
		return nil, err
	}
	c := s.Copies[0]
	log := &objectReader{ctx: ctx, from: c.segment().Reader(l.c.opt.Store), size: s.Size}
	var content []byte
	ranges, err := broker.BootRanges(index, log, s.Size)
	if err == nil {
		content, err = backing.NewStartFile(rec, log, ranges)
	}
	switch {
	case err == nil:
		return content, nil
	case objread.IsObjectFault(log.failed), log.failed == nil && damaged(err) && c.verified():
		l.reject(c, err)
		return nil, fmt.Errorf("offsets %d to %d: %w", s.Start, s.End, ErrUnusable)
	case log.failed != nil:
		return nil, log.failed
	}
	l.add(BadObject, s.Start, s.End, "the server's startup will read offsets %d to %d from the store: %v", s.Start, s.End, err)
	return nil, nil
}

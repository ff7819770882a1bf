package catalog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// iggySidecars is [Reader.Sidecars] for Iggy. It also rebuilds an index that is empty or torn, without
// which a read of the segment would have to download all of it.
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

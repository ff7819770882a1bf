package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"
)

// CompactionDigest identifies what the log cleaner has removed from the segments that begin before
// an offset. It is empty if the cleaner has removed nothing, and it does not change when the log
// only grows. It sends one HEAD for each of those segments of a compacted log.
func (r *Reader) CompactionDigest(ctx context.Context, end uint64) (string, error) {
	if !r.Compacted || end <= r.Start {
		return "", nil
	}
	segments := slices.DeleteFunc(slices.Clone(r.Segments), func(s *Segment) bool { return s.Start >= end })
	complete, err := r.copies.findComplete(ctx, segments, r.Start)
	if err != nil {
		return "", err
	}
	var changes []byte
	next := r.Start
	skipTo := func(offset uint64) {
		if offset > next {
			changes = fmt.Appendln(changes, next, offset)
		}
	}
	for _, s := range segments {
		skipTo(s.Start)
		if !s.complete && !complete[s] {
			changes = fmt.Appendln(changes, s.Start, s.End, s.Copies[0].Marker.LogHash)
		}
		next = s.End + 1
	}
	skipTo(min(r.Next, end))
	if changes == nil {
		return "", nil
	}
	return fmt.Sprintf("%016x", xxh3.Hash(changes)), nil
}

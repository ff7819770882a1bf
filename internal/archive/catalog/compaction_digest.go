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
func (l *Log) CompactionDigest(ctx context.Context, end uint64) (string, error) {
	if !l.Compacted || end <= l.Start {
		return "", nil
	}
	segments := slices.DeleteFunc(slices.Clone(l.Segments), func(s *Segment) bool { return s.Start >= end })
	if err := l.findComplete(ctx, segments, l.Start); err != nil {
		return "", err
	}
	var changes []byte
	next := l.Start
	skipTo := func(offset uint64) {
		if offset > next {
			changes = fmt.Appendln(changes, next, offset)
		}
	}
	for _, s := range segments {
		skipTo(s.Start)
		if !s.complete {
			changes = fmt.Appendln(changes, s.Start, s.End, s.Copies[0].Marker.LogHash)
		}
		next = s.End + 1
	}
	skipTo(min(l.Next, end))
	if changes == nil {
		return "", nil
	}
	return fmt.Sprintf("%016x", xxh3.Hash(changes)), nil
}

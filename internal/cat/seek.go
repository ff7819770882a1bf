package cat

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

const iggyEntry = 24 // offset u64, timestamp u64, position u64

// skipOlder returns the offset, at or after from, below which the log's segments have no timestamp
// at or after a time in milliseconds. It may pass a gap; see [catalog.Log.FirstMissing].
func skipOlder(l *catalog.Log, from uint64, since int64) uint64 {
	for _, s := range l.Segments {
		switch first, highest, known := s.Timestamps(); {
		case s.End < from:
		case !known:
			return from
		case highest/1000 < since:
			from = s.End + 1
		case first > 0 && first/1000 < since:
			return max(from, s.Start)
		default:
			return from
		}
	}
	return from
}

// seek returns a cursor at or shortly before the first wanted batch, with the wanted segments.
func (s *stream) seek(ctx context.Context) (cursor, error) {
	all := s.log.Segments
	i := slices.IndexFunc(all, func(one *catalog.Segment) bool { return one.End >= s.next })
	n := slices.IndexFunc(all, func(one *catalog.Segment) bool { return one.Start >= s.end })
	if n < 0 {
		n = len(all)
	}
	if i < 0 || i >= n || s.next >= s.end {
		return cursor{}, nil
	}
	at := cursor{segments: all[i:n]}
	first := all[i]
	fromStart := s.next <= first.Start && s.since == 0
	if first.Size <= firstBlockSize || fromStart {
		return at, nil
	}
	files, err := s.log.Sidecars(ctx, i)
	if errors.Is(err, catalog.ErrUnusable) || objstore.IsObjectFault(err) || errors.Is(err, remote.ErrNewerObject) {
		return at, nil // reading the segment finds out which offsets are affected
	} else if err != nil {
		return cursor{}, err
	}
	var position uint64
	if s.log.Format() == segment.Iggy {
		position = iggyPosition(files[bucket.IndexSuffix], s.next, s.since)
	} else {
		position = kafkaPosition(files[bucket.IndexSuffix], files[bucket.TimeIndexSuffix], max(s.next, first.Start)-first.Start, s.since)
	}
	if position > 0 && position < uint64(first.Size) {
		at.position = int64(position)
		at.indexed = true
	}
	return at, nil
}

// kafkaPosition returns the position of the last indexed batch before which all batches are below a
// relative offset, or older than a time in milliseconds.
func kafkaPosition(offsets kafka.OffsetIndex, times kafka.TimeIndex, relative uint64, since int64) uint64 {
	for i := range times.Len() {
		entry := times.At(i)
		if since == 0 || entry.Timestamp >= since {
			break
		}
		relative = max(relative, uint64(entry.Relative))
	}
	return uint64(offsets.Position(relative))
}

// iggyPosition is kafkaPosition for Iggy's index, with an absolute offset.
func iggyPosition(index []byte, offset uint64, since int64) (position uint64) {
	le := binary.LittleEndian
	for len(index) >= iggyEntry && (le.Uint64(index) <= offset || le.Uint64(index[8:])/1000 < uint64(since)) {
		position = le.Uint64(index[16:])
		index = index[iggyEntry:]
	}
	return position
}

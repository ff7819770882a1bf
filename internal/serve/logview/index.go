package logview

import (
	"context"
	"math"
	"slices"
	"sort"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/segread"
)

const (
	// indexSpacing is the least distance in bytes between two entries that are kept. Kafka's 4 KiB
	// would take 5 MB of memory for a segment of 1 GiB.
	indexSpacing = 32 << 10
	// indexEntryMemory is the size of an indexEntry.
	indexEntryMemory = 16
)

type indexKey struct{ topicID, partition, segmentID string }

// index has some entries of a segment's offset index and time index.
type index struct {
	base    uint64
	entries []indexEntry
}

type indexEntry struct {
	// The batch at position has no offset above the relative offset.
	relative, position uint32
	// maxTimestamp is an upper bound of the timestamps up to that offset, in milliseconds.
	maxTimestamp int64
}

func (v *View) index(ctx context.Context, s *catalog.Segment) (*index, error) {
	key := indexKey{v.log.TopicID, v.log.Name, segread.ID(s)}
	defer v.shared.indexes.Release(key)

	return v.shared.indexes.Get(ctx, key, s.SidecarMemory(), func(ctx context.Context) (*index, int64, error) {
		var files map[string][]byte
		var err error
		if i := slices.Index(v.log.Segments, s); i >= 0 {
			files, err = v.log.Sidecars(ctx, i)
		} else {
			files, err = v.log.TailSidecars(ctx, s)
		}
		// Without an index, the batches before a damaged one are still readable.
		if err != nil && !isLost(err) {
			return nil, 0, err
		}

		x := parseIndex(s, files[bucket.IndexSuffix], files[bucket.TimeIndexSuffix])
		return x, int64(cap(x.entries)) * indexEntryMemory, nil
	})
}

// parseIndex returns an empty index if the offset index is invalid.
func parseIndex(s *catalog.Segment, offsets kafka.OffsetIndex, times kafka.TimeIndex) *index {
	x := &index{base: s.Start}
	if _, err := segment.Boundaries(offsets, s.Size, segment.Kafka); err != nil {
		return x
	}

	var last indexEntry
	timed, timeEntries := 0, times.Len()
	for i := range offsets.Len() {
		entry := offsets.At(i)
		e := indexEntry{relative: entry.Relative, position: entry.Position}
		isFurther := int64(e.position) >= int64(last.position)+indexSpacing && e.relative > last.relative
		if !isFurther || int64(e.position) >= s.Size {
			continue
		}

		// An entry of the time index has the highest timestamp up to its offset.
		for timed < timeEntries && times.At(timed).Relative < e.relative {
			timed++
		}
		e.maxTimestamp = math.MaxInt64
		if timed < timeEntries {
			e.maxTimestamp = times.At(timed).Timestamp
		}
		x.entries = append(x.entries, e)
		last = e
	}
	return x
}

// around returns the position of a batch that begins at or before an offset, or 0. As a rule, the batch
// with the offset ends by the position until.
func (x *index) around(offset uint64) (position, until int64) {
	i := sort.Search(len(x.entries), func(i int) bool { return x.base+uint64(x.entries[i].relative) > offset })
	if i > 0 {
		position = int64(x.entries[i-1].position)
	}

	// An entry names the last offset of its batch, so the batch of entry i may have the offset.
	until = math.MaxInt64
	if i+1 < len(x.entries) {
		until = int64(x.entries[i+1].position)
	}
	return position, until
}

// olderBelow returns an offset below which all timestamps are lower than since.
func (x *index) olderBelow(since int64) uint64 {
	offset := x.base
	for _, e := range x.entries {
		if e.maxTimestamp >= since {
			break
		}
		offset = x.base + uint64(e.relative)
	}
	return offset
}

// boundaries returns the positions at which the chunk cache may divide a segment.
func (v *View) boundaries(ctx context.Context, s *catalog.Segment) ([]int64, error) {
	x, err := v.index(ctx, s)
	if err != nil {
		return nil, err
	}

	starts := []int64{0}
	for _, e := range x.entries {
		starts = append(starts, int64(e.position))
	}
	return starts, nil
}

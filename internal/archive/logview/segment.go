package logview

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/segment"
)

const (
	// A search for an offset reads as many bytes at a time as its caller wants, within these bounds.
	seekWindow    = 16 << 10
	maxSeekWindow = 256 << 10
	// maxCursors is the number of positions that are remembered in a partition.
	maxCursors = 64

	// A detour keeps a catalog in memory, so there are only a few of them.
	maxDetours   = 16
	detourMemory = 1 << 20
)

// errMisplaced means that an index does not describe its segment.
var errMisplaced = fmt.Errorf("%w: the index names a later batch", kafkalog.ErrCorrupt)

// cursor says that all batches of a segment before a position end below an offset.
type cursor struct {
	segmentID string
	offset    uint64
	position  int64
}

// cursors remember where the latest reads have ended. A consumer then needs no index.
type cursors struct {
	mu   sync.Mutex
	ring [maxCursors]cursor
	next int
}

func (c *cursors) add(one cursor) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ring[c.next] = one
	c.next = (c.next + 1) % maxCursors
}

// before returns the furthest cursor from which an offset can be searched.
func (c *cursors) before(p *part, offset uint64) cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	best := cursor{p.segmentID, p.Segment.Start, 0}
	for _, one := range c.ring {
		if one.offset <= offset && one.offset > best.offset && one.segmentID == p.segmentID {
			best = one
		}
	}
	return best
}

// detourKey identifies a log without one of its segments.
type detourKey struct {
	view      uint64
	segmentID string
}

// readSegmentOrDetour reads a segment. If that has no intact copy, it asks the catalog for a log that
// has the offsets in another replica's segments, or in the backup.
func (v *View) readSegmentOrDetour(ctx context.Context, p *part, from, end uint64, limit int64) (run, error) {
	got, cause := v.readSegment(ctx, p, from, end, limit)
	// The segments of a compacted log must not be combined with those of another cleaning.
	if !isLost(cause) || v.log.Compacted {
		return got, cause
	}

	detour, err := v.shared.detours.Get(ctx, detourKey{v.id, p.segmentID}, detourMemory, func(ctx context.Context) (*View, int64, error) {
		l, err := v.log.Without(ctx, p.Segment, cause)
		if err != nil {
			return nil, 0, err
		}
		return v.shared.NewView(l, Origin{}), detourMemory, nil
	})
	if err != nil {
		return run{}, err
	}

	reach, _ := detour.readable(from)
	reach = min(reach, end, detour.epochs.DivergesAt(v.epochs))
	if detour.log.Compacted || detour.Start > from || reach <= from || detour.has(p) {
		return run{}, cause
	}
	got, err = detour.read(ctx, from, reach, limit)
	if err == nil && len(got.headers) == 0 {
		err = cause
	}
	return got, err
}

// has reports whether a view has the same upload of a segment as another view.
func (v *View) has(p *part) bool {
	i := v.partAt(p.From)
	return i < len(v.parts) && v.parts[i].Segment != nil && v.parts[i].Segment.Copies[0].Key() == p.Segment.Copies[0].Key()
}

func (v *View) readSegment(ctx context.Context, p *part, from, end uint64, limit int64) (run, error) {
	position, limit, err := v.seek(ctx, p, from, limit)
	if err != nil || position == p.Size {
		return run{}, err
	}

	buffer := v.shared.buffers.get(min(limit+kafkalog.PeekSize, p.Size-position))
	if err := p.reader().ReadAt(ctx, buffer.bytes, position); err != nil {
		buffer.release()
		return run{}, err
	}
	got, err := split(buffer.bytes, end, limit)
	got.buffer = buffer
	if err != nil || len(got.headers) == 0 {
		return got, err
	}

	// The chunk cache accepts a batch that was already damaged at its upload, and few clients check.
	if _, err := segment.Check(got.data, segment.Kafka, p.Segment.Start, p.Segment.End); err != nil {
		return run{}, fmt.Errorf("%w: %v", kafkalog.ErrCorrupt, err)
	}

	for _, h := range got.headers {
		position += h.Size
	}
	if position > p.Size {
		return run{}, fmt.Errorf("%w: the last batch is incomplete", kafkalog.ErrCorrupt)
	}
	v.memory.cursors.add(cursor{p.segmentID, got.next(), position})
	return got, nil
}

// seek returns the position of the first batch that ends at or after an offset, or the segment's size.
// After a search it lowers limit to the bytes that have arrived, so that the first records need no
// further request.
func (v *View) seek(ctx context.Context, p *part, offset uint64, limit int64) (position, lowered int64, _ error) {
	known := v.memory.cursors.before(p, offset)
	if known.offset >= offset {
		return known.position, limit, nil
	}

	if p.Size-known.position > indexSpacing {
		x, err := v.index(ctx, p.Segment)
		if err != nil {
			return 0, 0, err
		}
		if indexed := x.position(offset); indexed > known.position {
			position, lowered, err := v.walk(ctx, p, cursor{position: indexed}, offset, limit)
			if !errors.Is(err, kafkalog.ErrCorrupt) {
				return position, lowered, err
			}
		}
	}
	return v.walk(ctx, p, known, offset, limit)
}

// walk is seek from a known batch on. A cursor without a segment id comes from the index.
func (v *View) walk(ctx context.Context, p *part, at cursor, offset uint64, limit int64) (position, lowered int64, _ error) {
	defer func() {
		if at.segmentID != "" { // a search that has run out of time continues here
			v.memory.cursors.add(at)
		}
	}()

	step := min(max(limit, seekWindow), maxSeekWindow)
	buffer := v.shared.buffers.get(step)
	defer buffer.release()

	var window []byte // the bytes at the cursor
	for at.position < p.Size {
		rest := p.Size - at.position
		if int64(len(window)) < min(rest, kafkalog.PeekSize) {
			window = buffer.bytes[:min(rest, step)]
			if err := p.reader().ReadAt(ctx, window, at.position); err != nil {
				return 0, 0, err
			}
		}

		h, err := kafkalog.ParseHeader(window)
		switch {
		case err != nil:
			return 0, 0, err
		case h.First < max(at.offset, p.Segment.Start) || h.Last > p.Segment.End || h.Size > rest:
			return 0, 0, fmt.Errorf("%w: the batch at byte %d does not fit into its segment", kafkalog.ErrCorrupt, at.position)
		case at.segmentID == "" && h.First > offset:
			return 0, 0, errMisplaced
		case h.Last >= offset:
			arrived := int64(len(window))
			if arrived < rest {
				limit = min(limit, max(arrived-kafkalog.PeekSize, h.Size))
			}
			return at.position, limit, nil
		}
		at = cursor{p.segmentID, h.Last + 1, at.position + h.Size}
		window = window[min(h.Size, int64(len(window))):]
	}
	return p.Size, limit, nil
}

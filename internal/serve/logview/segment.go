package logview

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	// seekWindow is the least number of bytes that a search for an offset reads at a time.
	seekWindow = 16 << 10
	// maxCursors is the number of positions that are remembered in a partition.
	maxCursors = 256

	// A detour keeps a catalog in memory, so there are only a few of them.
	maxDetours   = 16
	detourMemory = 1 << 20
)

// errMisplaced means that an index does not describe its segment.
var errMisplaced = fmt.Errorf("%w: the index names a later batch", kafka.ErrCorrupt)

// cursor says that all batches of a part before a position end below an offset.
type cursor struct {
	partID   string
	offset   uint64
	position int64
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

// before returns the furthest cursor from which an offset can be searched. The part's first batch
// begins at the offset base.
func (c *cursors) before(p *part, base, offset uint64) cursor {
	c.mu.Lock()
	defer c.mu.Unlock()
	best := cursor{p.id, base, 0}
	for _, one := range c.ring {
		if one.offset <= offset && one.offset > best.offset && one.partID == p.id {
			best = one
		}
	}
	return best
}

// detourKey identifies a log without one of its segments.
type detourKey struct {
	view   uint64
	partID string
}

// readSegmentOrDetour reads a segment. If that has no intact copy, it asks the catalog for a log that
// has the offsets in another replica's segments, or in the backup.
func (v *View) readSegmentOrDetour(ctx context.Context, p *part, from, end uint64, limit int64) (run, error) {
	got, cause := v.readSegment(ctx, p, from, end, limit)
	// The segments of a compacted log must not be combined with those of another cleaning.
	if !isLost(cause) || v.log.Compacted {
		return got, cause
	}

	detour, err := v.shared.detours.Get(ctx, detourKey{v.id, p.id}, detourMemory, func(ctx context.Context) (*View, int64, error) {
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
	own := v.partAt(p.From)
	return own != nil && own.Segment != nil && own.Segment.Copies[0].Key() == p.Segment.Copies[0].Key()
}

func (v *View) readSegment(ctx context.Context, p *part, from, end uint64, limit int64) (run, error) {
	at, err := v.seek(ctx, p, from, limit)
	if err != nil || at.position == p.Size {
		return run{}, err
	}

	size, limit := at.sizes(p, limit)
	buffer := v.shared.buffers.get(size)
	if err := p.reader().ReadAt(ctx, buffer.bytes, at.position); err != nil {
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
		return run{}, fmt.Errorf("%w: %v", kafka.ErrCorrupt, err)
	}

	position := at.position
	for _, h := range got.headers {
		position += h.Size
	}
	if position > p.Size {
		return run{}, fmt.Errorf("%w: the last batch is incomplete", kafka.ErrCorrupt)
	}
	v.memory.cursors.add(cursor{p.id, got.next(), position})
	return got, nil
}

// place is where a read of a segment begins.
type place struct {
	position int64
	// These are 0 unless a search has found the place: the size of the batch there, and the number of
	// bytes from there on that the search has read.
	batch, arrived int64
}

// sizes returns the arguments of split for a read with a limit: the size of its data, and its limit.
// After a search, the read ends with what has arrived, so that the first records need no further
// request.
func (at place) sizes(p *part, limit int64) (size, lowered int64) {
	rest := p.Size - at.position
	size = min(limit+kafka.PeekSize, rest)
	if at.arrived == 0 || at.arrived >= size || at.batch > limit {
		return size, limit
	}
	return max(at.arrived, at.batch), max(at.arrived-kafka.PeekSize, at.batch)
}

// seek returns the place of the first batch that ends at or after an offset, or the segment's end. It
// reads about limit bytes at a time, at most.
func (v *View) seek(ctx context.Context, p *part, offset uint64, limit int64) (place, error) {
	known := v.memory.cursors.before(p, p.Segment.Start, offset)
	if known.offset >= offset {
		return place{position: known.position}, nil
	}
	if p.Size-known.position <= indexSpacing {
		return v.walk(ctx, p, known, offset, limit)
	}

	x, err := v.index(ctx, p.Segment)
	if err != nil {
		return place{}, err
	}
	indexed, until := x.around(offset)
	if indexed > known.position {
		at, err := v.walk(ctx, p, cursor{position: indexed}, offset, min(limit, until-indexed))
		if !errors.Is(err, kafka.ErrCorrupt) {
			return at, err
		}
	}
	return v.walk(ctx, p, known, offset, min(limit, until-known.position))
}

// walk is seek from a known batch on, with reads of step bytes. A cursor without a part id comes
// from the index.
func (v *View) walk(ctx context.Context, p *part, at cursor, offset uint64, step int64) (place, error) {
	defer func() {
		if at.partID != "" { // a search that has run out of time continues here
			v.memory.cursors.add(at)
		}
	}()

	step = max(step, seekWindow)
	buffer := v.shared.buffers.get(step)
	defer buffer.release()

	var window []byte // the bytes at the cursor
	for at.position < p.Size {
		rest := p.Size - at.position
		if int64(len(window)) < min(rest, kafka.PeekSize) {
			window = buffer.bytes[:min(rest, step)]
			if err := p.reader().ReadAt(ctx, window, at.position); err != nil {
				return place{}, err
			}
		}

		h, err := kafka.ParseHeader(window)
		switch {
		case err != nil:
			return place{}, err
		case h.First < max(at.offset, p.Segment.Start) || h.Last > p.Segment.End || h.Size > rest:
			return place{}, fmt.Errorf("%w: the batch at byte %d does not fit into its segment", kafka.ErrCorrupt, at.position)
		case at.partID == "" && h.First > offset:
			return place{}, errMisplaced
		case h.Last >= offset:
			return place{at.position, h.Size, int64(len(window))}, nil
		}
		at = cursor{p.id, h.Last + 1, at.position + h.Size}
		window = window[min(h.Size, int64(len(window))):]
	}
	return place{position: p.Size}, nil
}

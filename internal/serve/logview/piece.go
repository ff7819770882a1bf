package logview

import (
	"context"
	"errors"
	"sort"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

var errPieceComplete = errors.New("the piece was read")

// pieceKey identifies a range of a tail, or else a block of a piece. A range stays the same when
// its piece moves to another pack.
type pieceKey struct {
	memory, from, next uint64

	partID string
	block  int64
}

// piece has the verified batches of a range of the tail. A block has only unverified data.
type piece struct {
	next   uint64
	data   []byte
	starts []pieceStart // ascending; one for every seekWindow bytes
}

// pieceStart says that the batches before a position end below an offset.
type pieceStart struct {
	offset   uint64
	position int
}

// Write adds one whole batch. It fails with errPieceComplete at the end of the range.
func (p *piece) Write(batch []byte) (int, error) {
	h, err := kafka.ParseHeader(batch)
	if err != nil {
		return 0, err
	}
	if h.Last >= p.next {
		return 0, errPieceComplete
	}

	p.data = append(p.data, batch...)
	if len(p.data)-p.starts[len(p.starts)-1].position >= seekWindow {
		p.starts = append(p.starts, pieceStart{h.Last + 1, len(p.data)})
	}
	if h.Last+1 == p.next {
		return len(batch), errPieceComplete
	}
	return len(batch), nil
}

// from returns the batches that end at or after an offset.
func (p *piece) from(offset uint64) []byte {
	i := sort.Search(len(p.starts), func(i int) bool { return p.starts[i].offset > offset })
	data := p.data[p.starts[i-1].position:]
	for len(data) > 0 {
		h, _ := kafka.ParseHeader(data) // Write has parsed it
		if h.Last >= offset {
			break
		}
		data = data[h.Size:]
	}
	return data
}

// awaitPiece downloads the piece with an offset, unless that is read in blocks.
func (v *View) awaitPiece(ctx context.Context, offset uint64) error {
	p := v.partAt(offset)
	if p == nil || p.Segment != nil || p.hasBlocks() {
		return nil
	}

	if _, err := v.loadPiece(ctx, p); err != nil {
		return p.failure(offset, err)
	}
	return nil
}

func (v *View) keyOf(p *part) pieceKey {
	return pieceKey{memory: v.memory.id, from: p.From, next: p.Next}
}

// loadPiece returns a whole piece, from any copy that matches its checksum.
func (v *View) loadPiece(ctx context.Context, p *part) (*piece, error) {
	// The download has its own copy of the batches until it ends.
	return v.shared.pieces.Get(ctx, v.keyOf(p), 2*p.Size, func(ctx context.Context) (*piece, int64, error) {
		into := &piece{next: p.Next, data: make([]byte, 0, p.Size), starts: []pieceStart{{}}}
		err := v.log.ReadTailFrom(ctx, p.From, into)
		if errors.Is(err, errPieceComplete) {
			err = nil
		}
		return into, int64(cap(into.data)), err
	})
}

func (v *View) readPiece(ctx context.Context, p *part, from, end uint64, limit int64) (run, error) {
	if p.hasBlocks() {
		got, err := v.readBlocks(ctx, p, from, end, limit)
		if !isLost(err) {
			return got, err
		}
		p.readWhole.Store(true)
	}

	loaded, err := v.loadPiece(ctx, p)
	if err != nil {
		return run{}, err
	}

	rest := loaded.from(from)
	got, err := split(rest, end, limit)
	if len(got.data) == len(rest) {
		v.shared.pieces.Release(v.keyOf(p))
	}
	return got, err
}

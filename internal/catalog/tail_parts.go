package catalog

import (
	"context"
)

// TailPart is a range of a tail that [Reader.ReadTailFrom] reads from one object.
type TailPart struct {
	From, Next uint64 // the first offset, and the one after the last
	// Size and MaxTimestamp are upper bounds, in bytes and milliseconds.
	Size, MaxTimestamp int64
	// Segment is nil for a piece of a pack. It may have offsets before From and after Next.
	Segment *Segment
	// NoTransactions is [tail.Piece.NoTransactions].
	NoTransactions bool

	of *part
}

// PieceName identifies the bytes of a piece in the store.
func (p TailPart) PieceName() string { return p.of.name() }

// PieceFrom returns the first offset of a piece, which may be below From.
func (p TailPart) PieceFrom() uint64 { return p.of.piece.From }

// ReadPieceRange returns n bytes from the position off in a piece. Unlike [Reader.ReadTailFrom], it
// neither verifies them nor tries another copy.
func (r *Reader) ReadPieceRange(ctx context.Context, p TailPart, off, n int64) ([]byte, error) {
	replica := p.of.of
	return replica.backup.ReadRange(ctx, r.c.opt.Store, replica.view.Index, p.of.piece, off, n)
}

// TailParts divides the tail into ascending parts, for a reader that keeps what it has downloaded.
func (c *Chain) TailParts() (parts []TailPart) {
	if c.Tail == nil {
		return nil
	}
	for _, s := range c.Tail.spans {
		for at := s.from; at < s.next; {
			p := best(c.parts, at)
			parts = append(parts, TailPart{at, min(p.next, s.next), p.size, p.maxTimestamp / 1000, p.segment, p.piece.NoTransactions, p})
			at = p.next
		}
	}
	return parts
}

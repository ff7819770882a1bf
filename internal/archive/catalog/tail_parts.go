package catalog

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/format/tail"
)

// TailPart is a range of a tail that [Log.ReadTailFrom] reads from one object.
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

// ReadPieceRange returns n bytes from the position off in a piece. Unlike [Log.ReadTailFrom], it
// neither verifies them nor tries another copy.
func (l *Log) ReadPieceRange(ctx context.Context, p TailPart, off, n int64) ([]byte, error) {
	replica := p.of.of
	return replica.backup.ReadRange(ctx, l.c.opt.Store, replica.view.Index, p.of.piece, off, n)
}

// TailParts divides the tail into ascending parts, for a reader that keeps what it has downloaded.
func (l *Log) TailParts() (parts []TailPart) {
	if l.Tail == nil {
		return nil
	}
	for _, s := range l.Tail.spans {
		for at := s.from; at < s.next; {
			p := best(l.parts, at)
			parts = append(parts, TailPart{at, min(p.next, s.next), p.size, p.maxTimestamp / 1000, p.segment, p.piece.NoTransactions, p})
			at = p.next
		}
	}
	return parts
}

// TailSidecars is [Log.Sidecars] for the segment of a [TailPart]. It returns no files if they are
// lost.
func (l *Log) TailSidecars(ctx context.Context, s *Segment) (map[string][]byte, error) {
	files, err := l.storedSidecars(ctx, s)
	if errors.Is(err, errSidecar) {
		return nil, nil
	}
	return files, err
}

// Epochs returns the log's lineage, including the epochs that begin at or after its end. The caller
// must not modify it.
func (l *Log) Epochs() tail.Epochs { return l.lineage }

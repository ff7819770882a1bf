package catalog

import (
	"context"

	"github.com/tierfs/tierfs/internal/bucket"
)

// maxPiecesAhead is the number of pieces that the reader of a tail downloads in advance, at most.
const maxPiecesAhead = 16

// pieceFetcher downloads the pieces of a tail in parallel, within the store's [readahead.Budget].
type pieceFetcher struct {
	store   *bucket.Bucket
	fetched int // the number of pieces that the reader has requested
	queue   []*pieceDownload
}

type pieceDownload struct {
	part   *part
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set
	data   []byte
	err    error
}

// fetch returns the batches of the piece p, and starts to download the pieces among parts that
// follow it below the offset end.
func (f *pieceFetcher) fetch(ctx context.Context, p *part, parts []*part, end uint64) ([]byte, error) {
	if len(f.queue) > 0 && f.queue[0].part == p {
		f.fillWindow(ctx, f.queue[len(f.queue)-1].part.next, parts, end)
		return f.pop()
	}
	f.discard() // a failure may have changed the parts
	f.fillWindow(ctx, p.next, parts, end)
	return p.of.backup.ReadPiece(ctx, f.store, p.of.view.Index, p.piece)
}

// fillWindow queues the pieces from an offset on. The window opens at the third piece, so that a
// read of a few records downloads nothing in vain.
func (f *pieceFetcher) fillWindow(ctx context.Context, from uint64, parts []*part, end uint64) {
	f.fetched++
	window := min(4*(f.fetched-2), maxPiecesAhead)
	budget := f.store.ReadAhead()
	for budget != nil && len(f.queue) < window && from < end {
		p := best(parts, from)
		isPiece := p != nil && p.segment == nil
		if !isPiece || !budget.TryAcquire(p.piece.Size) {
			return
		}
		ctx, cancel := context.WithCancel(ctx)
		d := &pieceDownload{part: p, cancel: cancel, done: make(chan struct{})}
		go func() {
			defer close(d.done)
			d.data, d.err = p.of.backup.ReadPiece(ctx, f.store, p.of.view.Index, p.piece)
		}()
		f.queue = append(f.queue, d)
		from = p.next
	}
}

// pop waits for the oldest download, and returns its result.
func (f *pieceFetcher) pop() ([]byte, error) {
	d := f.queue[0]
	f.queue[0] = nil
	f.queue = f.queue[1:]
	<-d.done
	d.cancel()
	f.store.ReadAhead().Release(d.part.piece.Size)
	return d.data, d.err
}

// discard cancels all downloads, and waits for them.
func (f *pieceFetcher) discard() {
	for len(f.queue) > 0 {
		f.queue[0].cancel()
		_, _ = f.pop()
	}
}

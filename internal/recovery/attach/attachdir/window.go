package attachdir

import (
	"bufio"
	"context"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/txn"
)

// ReadWindow adds the batches of a log to a window. It reads the pieces that overlap the window from their
// beginning, where the open transactions are known.
func ReadWindow(ctx context.Context, l *catalog.Reader, w *txn.Window) error {
	b := bounds{start: l.Start, end: w.End, until: noTimeLimit}
	for i, p := range pieces(l, bounds{start: max(l.Start, w.From), end: w.End}) {
		if i == 0 {
			open, err := p.openBefore(ctx, b)
			if err != nil {
				return fmt.Errorf("%s: find the open transactions: %w", l.Name, err)
			}
			w.Begin(open)
		}

		tried := false
		err := p.read(ctx, b, func(s *selection) error {
			if tried { // the window has batches of the damaged copy
				return catalog.ErrUnusable
			}
			tried = true
			return addBatches(w, bufio.NewReader(s))
		})
		if err != nil {
			return fmt.Errorf("%s: %w", l.Name, err)
		}
	}
	return nil
}

func addBatches(w *txn.Window, in *bufio.Reader) error {
	for {
		h, err := kafka.PeekHeader(in)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}

		w.Add(h)
		if _, err := in.Discard(int(h.Size)); err != nil {
			return err
		}
	}
}

package volume

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/linux/pagedrop"
	"github.com/tierfs/tierfs/metrics/status"
)

// A Pace limits the rate of a transfer. It is called after each piece with the size of the piece.
// It returns when the next piece may be fetched, or returns an error to end the transfer.
type Pace func(ctx context.Context, bytes int) error

type pacedReader struct {
	ctx  context.Context
	r    io.Reader
	pace Pace
}

// newPacedReader limits the rate at which r is read. A nil pace means no limit.
func newPacedReader(ctx context.Context, r io.Reader, pace Pace) io.Reader {
	if pace == nil {
		return r
	}
	return &pacedReader{ctx, r, pace}
}

func (p *pacedReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b)
	if n > 0 {
		if paceErr := p.pace(p.ctx, n); paceErr != nil {
			return n, paceErr
		}
	}
	return n, err
}

// flushUpTo writes the downloaded data back and drops it from the page cache, so that it competes
// with the broker neither for the disk nor for memory. It does nothing while the broker waits for the
// segment. An error must fail the rehydration.
func (w *rehydration) flushUpTo(end int64) error {
	if end <= w.flushed || w.pacing.Err() != nil {
		return nil
	}
	err := diskpacer.WriteBack(w.pacing, w.fd, w.flushed, end-w.flushed)
	if err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	pagedrop.Drop(w.fd, w.flushed, end)
	w.flushed = end
	return nil
}

// RehydrateOnRequest rehydrates a segment at an operator's request. pace limits the rate, and may
// be nil. Reads and changes of the segment continue meanwhile. RehydrateOnRequest cancels an
// eviction that is in flight, and refuses a quarantined segment.
func (tr *Transfers) RehydrateOnRequest(ctx context.Context, f *File, pace Pace) error {
	// Record the request before the file is local, so that the evictor cannot get to the file
	// first.
	f.ensureRare().rehydrateRequested.Store(time.Now().UnixNano())
	pace = yieldToReaders(tr.cache, pace)
	for {
		switch f.State() {
		case Local, Uploaded:
			return nil
		case Quarantined:
			return refuse(status.ReasonQuarantine)
		case Evicting:
			if err := tr.cancelEviction(f); err != nil {
				return err
			}
		case Remote, Rehydrating:
			if err := tr.rehydrate(ctx, f, pace); err != nil {
				return err
			}
		}
	}
}

// yieldToReaders limits a transfer to the part of the download bandwidth that readers leave unused.
// cache may be nil.
func yieldToReaders(cache *chunkcache.Cache, pace Pace) Pace {
	return func(ctx context.Context, n int) error {
		if pace != nil {
			if err := pace(ctx, n); err != nil {
				return err
			}
		}
		if cache == nil {
			return nil
		}
		return cache.Throttle(ctx, int64(n))
	}
}

// RehydrationRequested returns when [Transfers.RehydrateOnRequest] was last called for the file
// during this mount, or the zero time if it never was.
func (f *File) RehydrationRequested() time.Time {
	if rare := f.rare(); rare != nil {
		if at := rare.rehydrateRequested.Load(); at != 0 {
			return time.Unix(0, at)
		}
	}
	return time.Time{}
}

package flow

import (
	"context"
	"fmt"
	"io"
	"math"

	"golang.org/x/time/rate"
)

// Unlimited is the rate that means no limit.
const Unlimited int64 = math.MaxInt64

// minPiece and maxPiece bound the limiter's burst size, so that a slow rate flows evenly and a fast
// rate needs few waits.
const (
	minPiece = 16 << 10
	maxPiece = 1 << 20
)

// NewLimiter returns a limiter that all readers share. bytesPerSecond may be Unlimited.
func NewLimiter(bytesPerSecond int64) *rate.Limiter {
	l := rate.NewLimiter(0, 0)
	SetRate(l, bytesPerSecond)
	return l
}

// SetRate changes the rate of a limiter, including for its current users.
func SetRate(l *rate.Limiter, bytesPerSecond int64) {
	limit := rate.Limit(bytesPerSecond)
	if bytesPerSecond == Unlimited {
		limit = rate.Inf
	}
	l.SetBurst(int(min(max(bytesPerSecond/8, minPiece), maxPiece)))
	l.SetLimit(limit)
}

// throttled reads from r no faster than its limiter allows.
type throttled struct {
	ctx context.Context
	l   *rate.Limiter
	r   io.ReaderAt
}

// Throttle returns a reader that reads from r no faster than l allows.
func Throttle(ctx context.Context, l *rate.Limiter, r io.ReaderAt) io.ReaderAt {
	return &throttled{ctx, l, r}
}

// ReadAt implements io.ReaderAt.
func (t *throttled) ReadAt(p []byte, off int64) (int, error) {
	done := 0
	for done < len(p) {
		piece := p[done:min(len(p), done+t.l.Burst())]
		if err := t.l.WaitN(t.ctx, len(piece)); err != nil {
			if len(piece) > t.l.Burst() { // the rate was lowered just now
				continue
			}
			if t.ctx.Err() == nil { // the wait would exceed the deadline
				err = fmt.Errorf("%w: upload bandwidth: %v", context.DeadlineExceeded, err)
			}
			return done, err
		}
		n, err := t.r.ReadAt(piece, off+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

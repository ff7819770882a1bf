package upload

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"golang.org/x/time/rate"
)

// Tuning contains the options that may change while the loops run. The fields have the same meaning
// as in [Options] and [Retention].
type Tuning struct {
	Concurrency       int
	Bandwidth         int64
	DiskHigh, DiskLow int
}

// Tune replaces these options, and applies the current results of [Retention.For] to every
// partition. Running uploads continue at the new rate.
func (b *Background) Tune(t Tuning) {
	o := *b.options()
	o.Concurrency = cmp.Or(max(t.Concurrency, 0), o.Concurrency)
	o.Bandwidth = cmp.Or(max(t.Bandwidth, 0), Unlimited)
	o.Retention.DiskHigh, o.Retention.DiskLow = t.DiskHigh, t.DiskLow
	b.tuned.Store(&o)
	setRate(b.uploader.limiter, o.Bandwidth)
	b.uploader.retuned.wake()
	b.evictor.retuned.wake()
	b.wakeAll()
}

// options returns the current options.
func (b *Background) options() *Options {
	if o := b.tuned.Load(); o != nil {
		return o
	}
	return &b.opt
}

const (
	// baseConcurrency is the number of uploads that any disk and any link are assumed to sustain.
	baseConcurrency = 4
	// minBandwidthShare is the rate in bytes per second at which a segment of 1 GiB is sent before
	// the claim on its upload expires, and another replica uploads it too.
	minBandwidthShare = 4 << 20
)

// maxRunning returns the most uploads that run at a time. Under a low bandwidth limit, more uploads
// would only make each of them slower.
func (o *Options) maxRunning() int {
	useful := max(baseConcurrency, o.Bandwidth/minBandwidthShare)
	return int(min(int64(o.Concurrency), useful))
}

// maxPreparing returns the most uploads that verify or encode their segments at a time. That work
// competes with the broker for the disk and the CPU.
func (o *Options) maxPreparing() int { return max(baseConcurrency, o.Concurrency/4) }

// minPiece and maxPiece bound the limiter's burst size, so that a slow rate flows evenly and a fast
// rate needs few waits.
const (
	minPiece = 16 << 10
	maxPiece = 1 << 20
)

// newLimiter returns a limiter that all readers share. bytesPerSecond may be Unlimited.
func newLimiter(bytesPerSecond int64) *rate.Limiter {
	l := rate.NewLimiter(0, 0)
	setRate(l, bytesPerSecond)
	return l
}

// setRate changes the rate of a limiter, including for its current users.
func setRate(l *rate.Limiter, bytesPerSecond int64) {
	limit := rate.Limit(bytesPerSecond)
	if bytesPerSecond == Unlimited {
		limit = rate.Inf
	}
	l.SetBurst(int(min(max(bytesPerSecond/8, minPiece), maxPiece)))
	l.SetLimit(limit)
}

// Throttle returns a reader for the body of an upload, which shares the bandwidth limit with the
// uploads of segments.
func (b *Background) Throttle(ctx context.Context, body io.ReaderAt) io.ReaderAt {
	return throttle(ctx, b.uploader.limiter, body)
}

// Concurrency returns how many uploads are useful at the current settings. A user of
// [Background.Throttle] that sends more takes most of the bandwidth from the segments.
func (b *Background) Concurrency() int { return b.options().maxRunning() }

// throttled reads from r no faster than its limiter allows.
type throttled struct {
	ctx context.Context
	l   *rate.Limiter
	r   io.ReaderAt
}

func throttle(ctx context.Context, l *rate.Limiter, r io.ReaderAt) io.ReaderAt {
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

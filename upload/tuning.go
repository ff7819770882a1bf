package upload

import (
	"cmp"
	"context"
	"io"

	"github.com/tierfs/tierfs/upload/flow"
)

// Tuning contains the options that may change while the loops run. The fields have the same meaning
// as in [Options] and [evict.Retention].
type Tuning struct {
	Concurrency       int
	Bandwidth         int64
	DiskHigh, DiskLow int
}

// Tune replaces these options, and applies the current results of [evict.Retention.For] to every
// partition. Running uploads continue at the new rate.
func (b *Background) Tune(t Tuning) {
	o := *b.options()
	o.Concurrency = cmp.Or(max(t.Concurrency, 0), o.Concurrency)
	o.Bandwidth = cmp.Or(max(t.Bandwidth, 0), flow.Unlimited)
	b.tuned.Store(&o)
	flow.SetRate(b.uploader.limiter, o.Bandwidth)
	b.uploader.retuned.Wake()
	b.Evictor.Tune(t.DiskHigh, t.DiskLow)
	b.Gate.WakeAll()
}

// options returns the options with the current concurrency and bandwidth.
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

// Throttle returns a reader for the body of an upload, which shares the bandwidth limit with the
// uploads of segments.
func (b *Background) Throttle(ctx context.Context, body io.ReaderAt) io.ReaderAt {
	return flow.Throttle(ctx, b.uploader.limiter, body)
}

// Concurrency returns how many uploads are useful at the current settings. A user of
// [Background.Throttle] that sends more takes most of the bandwidth from the segments.
func (b *Background) Concurrency() int { return b.options().maxRunning() }

package upload

import (
	"context"
	"time"

	"github.com/tierfs/tierfs/objstore"
)

const (
	// firstObservation is the longest time from the start to the first measurement.
	firstObservation = time.Minute
	// measureTimeout limits one pass of the sharing measurement.
	measureTimeout = 2 * time.Minute
)

// observe reads from the store what Status reports about other volumes, once per housekeeping
// interval. After a failure, Status continues to report the previous results.
func (b *Background) observe(ctx context.Context) {
	opt := b.opt.Housekeeping
	if opt.Store == nil {
		return
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	for wait := min(opt.Interval, firstObservation); pause(ctx, wait); wait = opt.Interval {
		if _, away := b.opt.Away(); away || b.opt.Volume.Owner() != nil {
			continue
		}
		try, cancel := context.WithTimeout(ctx, measureTimeout)
		err := b.redundancy.Pass(try, opt.Store, b.opt.Volume)
		cancel()
		if err != nil && ctx.Err() == nil {
			b.opt.Log.Info("the sharing ratio is not up to date; the next pass tries again", "err", err)
		}
	}
}

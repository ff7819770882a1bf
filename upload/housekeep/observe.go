package housekeep

import (
	"cmp"
	"context"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
)

// firstObservation is the maximum time from startup to the first pass of an observer.
const firstObservation = time.Minute

// observe calls pass once per housekeeping interval, while this mount is the owner and the store is
// reachable. After a failure, Status continues to report the previous results.
func (k *Housekeeper) observe(ctx context.Context, subject string, timeout time.Duration, pass func(context.Context) error) {
	opt := k.opt
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	for wait := min(opt.Interval, firstObservation); clock.Sleep(ctx, wait); wait = opt.Interval {
		if _, unreachable := k.Unreachable(); unreachable || k.Volume.Owner.Err() != nil {
			continue
		}
		try, cancel := context.WithTimeout(ctx, timeout)
		err := pass(try)
		cancel()
		if err != nil && ctx.Err() == nil {
			k.Log.Info("part of the status is out of date; a later pass retries", "part", subject, "err", err)
		}
	}
}

// ObserveSharing keeps the ratio in [status.Shared] up to date.
func (k *Housekeeper) ObserveSharing(ctx context.Context) {
	k.observe(ctx, "sharing ratio", 2*time.Minute, func(ctx context.Context) error {
		return k.redundancy.Pass(ctx, k.opt.Store, k.Volume)
	})
}

// ObserveVolumes keeps [status.Status.SilentVolumes] up to date. A pass may list the whole store.
func (k *Housekeeper) ObserveVolumes(ctx context.Context) {
	k.observe(ctx, "silent volumes", 6*time.Hour, func(ctx context.Context) error {
		opt, owner := k.opt, k.Volume.Owner
		return k.silent.Pass(ctx, SilentOptions{
			Store: opt.Store, Prefix: opt.Prefix, SharePrefix: cmp.Or(k.Volume.Member.Sharing.Prefix, opt.Prefix),
			Self: owner.Identity().Name, StoreTime: owner.StoreTime, Restart: opt.Interval,
		})
	})
}

package housekeep

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload/loop"
)

// keepDeletedBackoffMax is the longest delay before the manifests of deleted topics are retried.
const keepDeletedBackoffMax = time.Minute

// RemovalDelay is the time for which removals of segments are collected for one history manifest.
const RemovalDelay = time.Second

// KeepDeleted uploads the manifests of the partitions and segments that the broker has removed, and
// deletes them when their period is over.
func (k *Housekeeper) KeepDeleted(ctx context.Context) {
	if k.Volume.Scanner.Wait(ctx) != nil {
		return
	}
	keeper := k.Volume.Deleted
	for failures := 0; ; {
		changed := k.Gate.Changed.Wait()
		var next time.Time
		var err error
		if k.Gate.MayDelete() {
			next, err = k.syncKept(ctx)
		}
		keeper.ReportMissing(k.Volume.Disk.Root)
		switch {
		case err == nil || ctx.Err() != nil:
			failures = 0
			alert.Clear(k.Log, "deleted topics")
		case errors.Is(err, ownership.ErrNotOwner):
			k.Gate.LearnedNotOwner(err)
		default:
			if failures == 0 {
				k.Log.Warn("cannot update the manifests of deleted topics; retrying", "err", err, alert.Ongoing("deleted topics"))
			}
			next = time.Now().Add(loop.Backoff(failures, keepDeletedBackoffMax))
			failures++
		}
		select {
		case <-ctx.Done():
			return
		case <-keeper.C():
		case <-changed:
		case <-loop.TimerAt(next):
		}
		if keeper.Noting() { // the broker removes many segments in a row
			select {
			case <-ctx.Done():
				return
			case <-time.After(RemovalDelay):
			}
		}
	}
}

// syncKept runs a pass of the keeper, also if the search for earlier removals fails.
func (k *Housekeeper) syncKept(ctx context.Context) (next time.Time, err error) {
	resumeErr := k.Volume.Resume(ctx)
	next, err = k.Volume.Deleted.Sync(ctx)
	return next, errors.Join(resumeErr, err)
}

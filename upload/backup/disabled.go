package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Grace keeps the tails of a backup that may have been disabled by mistake. They stay for
// [Options.KeepDeleted], and at least as long as the earlier settings have promised. Meanwhile the
// backup uploads nothing, and still drops the pieces that uploads replace or whose history ends.
type Grace struct {
	// Began returns the time that SetBegan has last persisted, or zero.
	Began    func() time.Time
	SetBegan func(time.Time) error
	// LastExpiry returns until when the volume keeps the uploads of deleted topics, or zero.
	LastExpiry func() time.Time
	// Ended is called after the tails were deleted.
	Ended func()
}

// graceAlert is the condition of a backup in its [Grace].
const graceAlert = "backup not set"

// graceEnd returns the end of the [Grace], and begins it if necessary.
func (r *round) graceEnd() (time.Time, error) {
	grace := r.opt.Grace

	// An index in another state shows that the backup has run since the persisted time.
	began := grace.Began()
	if began.IsZero() || r.state.stored.State != tail.Disabled {
		began = r.latest
		if err := grace.SetBegan(began); err != nil {
			return time.Time{}, fmt.Errorf("record when the backup has stopped: %w", err)
		}
	}

	ends := []time.Time{began.Add(r.opt.KeepDeleted), grace.LastExpiry()}
	for _, one := range r.state.history {
		if !one.Removed.After(began) {
			ends = append(ends, one.until)
		}
	}
	return slices.MaxFunc(ends, time.Time.Compare), nil
}

// keepTails is the round of a backup whose [Grace] lasts until end.
func (r *round) keepTails(ctx context.Context, end time.Time) error {
	if err := r.storeIndex(ctx, tail.Disabled); err != nil {
		return err
	}

	r.keptUntil = end
	if !end.Equal(r.Status().KeptUntil) {
		r.opt.Log.Warn("the backup has stopped, because the settings lack backup.enabled; set it to true to continue, "+
			"or to false to delete the tails now", "tails_kept_until", end.UTC(), alert.Ongoing(graceAlert))
	}
	return r.deleteUnused(ctx)
}

// runDisabled is the round of a disabled backup. During its [Grace] and a few more rounds, it keeps the
// index in step with the logs, and announces that the pieces will go. Then it deletes the index and all packs.
func (r *round) runDisabled(ctx context.Context) error {
	s := r.state
	if s.stored != nil && r.opt.Grace != nil {
		end, err := r.graceEnd()
		if err != nil {
			return err
		}
		if r.earliest.Before(end) {
			return r.keepTails(ctx, end)
		}
	}

	alert.Clear(r.opt.Log, graceAlert)
	if s.stored != nil && s.disabledRounds < handoverRounds {
		if s.disabledRounds == 0 {
			r.opt.Log.Warn("backup.enabled is off, but the store has tails of this volume; they are deleted soon", "in", handoverRounds*r.opt.Interval)
		}
		if err := r.storeIndex(ctx, tail.Disabled); err != nil {
			return err
		}
		s.disabledRounds++
		return nil
	}
	if err := r.confirmOwner(ctx); err != nil {
		return err
	}
	if err := r.opt.Store.Delete(ctx, s.at.IndexKey()); err != nil {
		return fmt.Errorf("delete the tail index: %w", err)
	}
	s.stored = nil
	found, err := r.storedPacks(ctx)
	if err != nil {
		return err
	}
	var ids []tail.PackID
	for id := range found {
		ids = append(ids, id)
	}
	if err := r.deletePacks(ctx, ids); err != nil {
		return err
	}
	if err := r.opt.Volume.SetHasTails(false); err != nil {
		return err
	}
	if r.opt.Grace != nil {
		r.opt.Grace.Ended()
	}
	r.stored, r.deleted = true, true
	r.opt.Log.Info("the tails of this volume were deleted from the store")
	return nil
}

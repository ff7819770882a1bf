package deletion

import (
	"context"
	"errors"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// A tombstone does not show whether its upload has finished. An aborted upload has a marker but
// usually no object, an orphan has an object but no marker, and after a restart every tombstone may
// be either. The sizes in this file are only reported, and no deletion depends on them.

// measureInterval is the time between two searches for tombstones whose size is a guess.
const measureInterval = 5 * time.Second

// Stored returns the markers of the tombstones that have an object, with its size.
func (q *Queue) Stored() (stored []marker.Marker) {
	for _, t := range q.List() {
		rec := t.Record
		if rec.Size == 0 {
			rec.Size, rec.StoredSize = t.measured, t.measured
		}
		if rec.Size > 0 && !t.absent {
			stored = append(stored, rec)
		}
	}
	return stored
}

// Measure corrects [Queue.Stored] until ctx ends, with one HEAD for each uncertain tombstone. It skips
// the retained ones, which are many, and which a manifest names.
func (c *Collector) Measure(ctx context.Context) {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	for clock.Sleep(ctx, measureInterval) {
		for _, t := range c.opt.Queue.Pending() {
			if t.uncertain && !c.measure(ctx, t) {
				break
			}
		}
	}
}

// measure returns false if the store is unreachable. After any other failure, the guess stays.
func (c *Collector) measure(ctx context.Context, t Tombstone) bool {
	var info objstore.Info
	reg, err := c.opt.Table.Registration(t.Record)
	if err == nil {
		info, err = c.opt.Store.Head(ctx, reg.Key(t.Record, bucket.LogSuffix))
	}
	if ctx.Err() != nil || objstore.Retryable(err) {
		return false
	}

	c.opt.Queue.update(t.name, func(t *Tombstone) {
		t.uncertain = false
		if err == nil || errors.Is(err, objstore.ErrNotFound) {
			t.measured, t.absent = info.Size, err != nil
		}
	})
	return true
}

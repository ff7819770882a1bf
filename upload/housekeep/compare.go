package housekeep

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/metrics/alert"
)

// restoreDelay is the time from a restore to the deletion of what only the lost disk knew. That includes the
// segments which Kafka had removed, so the delay counts toward the deadline for erasure.
const restoreDelay = 30 * time.Minute

// CompareStore periodically compares the store with the volume's markers, until ctx ends.
func (k *Housekeeper) CompareStore(ctx context.Context) {
	k.opt.Metrics.Missing(k.Volume.Disk.Housekeeping.Read().Missing)
	orphans := &share.Deletions{} // shared objects that no volume needs, pending deletion
	for clock.Sleep(ctx, k.opt.Interval) {
		if !k.Gate.MayAct() {
			continue
		}
		k.release(ctx, orphans)
		comparison := k.due(time.Now())
		if comparison == nil || !k.waitForIdle(ctx, comparison) || !k.Gate.MayAct() {
			continue
		}
		k.pass(ctx, *comparison, orphans)
	}
}

// due returns the comparison to continue or to begin, or nil if there is none. A comparison is
// persisted when it becomes due, so that its waiting time carries over to later daemons and mounts.
func (k *Housekeeper) due(now time.Time) *backing.Comparison {
	h := k.Volume.Disk.Housekeeping.Read()
	if h.Under != nil {
		return h.Under
	}
	verifyInterval := k.opt.VerifyInterval
	if h.Missing == 0 {
		k.rescanDelay = 0
	} else { // the objects may have been restored, or their segments deleted
		verifyInterval = min(verifyInterval, max(k.rescanDelay, k.opt.Interval))
	}
	sweepInterval := k.opt.SweepInterval
	if h.FollowsRestore() { // the interval doubles, because an object may be locked for years
		sweepInterval = min(sweepInterval, max(h.Swept.Sub(h.Restored), restoreDelay))
	}
	if !elapsed(now, h.Swept, sweepInterval) && !elapsed(now, h.Verified, verifyInterval) {
		return nil
	}
	// If the other kind of scan is due soon, one listing serves both.
	comparison := &backing.Comparison{
		Began: now, Sweep: elapsed(now, h.Swept, sweepInterval/2), Verify: elapsed(now, h.Verified, verifyInterval/2),
	}
	comparison.References = comparison.Sweep && h.FollowsRestore() && now.Sub(h.Restored) >= min(k.opt.MinAge, restoreDelay)
	err := k.Volume.Disk.Housekeeping.Update(func(h *backing.Housekeeping) {
		h.Under = comparison
		for i := range h.Unconfirmed {
			h.Unconfirmed[i].Swept = comparison.Sweep
		}
	})
	if err != nil {
		k.Log.Warn("skipping housekeeping: cannot persist its state", "err", err, alert.Ongoing("housekeeping"))
		return nil
	}
	if h.Missing > 0 {
		k.rescanDelay = 2 * verifyInterval
	}
	return comparison
}

// elapsed reports whether d has elapsed since then. It also returns true if then is in the future,
// which means that the clock was set back.
func elapsed(now, then time.Time, d time.Duration) bool { return now.Sub(then) >= d || then.After(now) }

// waitForIdle waits until the mount is nearly idle. It stops waiting once the comparison has been
// due for longer than its interval, and does not wait after a restore, or while objects are reported
// as missing. It returns false if ctx has ended.
func (k *Housekeeper) waitForIdle(ctx context.Context, comparison *backing.Comparison) bool {
	h := k.Volume.Disk.Housekeeping.Read()
	if h.Missing > 0 || h.FollowsRestore() {
		return true
	}
	interval := max(k.opt.SweepInterval, k.opt.VerifyInterval)
	for k.opt.IdleTimeout > 0 && !elapsed(time.Now(), comparison.Began, interval) {
		before := k.opt.Answered()
		if !clock.Sleep(ctx, k.opt.IdleTimeout) {
			return false
		}
		if float64(k.opt.Answered()-before) <= float64(k.opt.IdleRate)*k.opt.IdleTimeout.Seconds() {
			break
		}
	}
	return ctx.Err() == nil
}

// pass runs as much of a comparison as the request quota allows, and logs the results and the cost.
func (k *Housekeeper) pass(ctx context.Context, comparison backing.Comparison, orphans *share.Deletions) {
	v := k.Volume
	log := k.Log
	began := time.Now()
	r, err := k.compare(objstore.WithPriority(ctx, objstore.Housekeeping), comparison, orphans)
	if ctx.Err() != nil {
		return
	}
	k.opt.Metrics.Passed(r.Orphans.Uploads, r.Reuploads)
	if errors.Is(err, ownership.ErrNotOwner) {
		k.Gate.LearnedNotOwner(err)
		return
	}
	if err != nil {
		log.Warn("housekeeping failed and deleted nothing; retrying", "requests", r.Requests, "objects", r.Objects, "err", err, alert.Ongoing("housekeeping"))
		return
	}
	comparison.At = r.At
	comparison.Repeat = comparison.Repeat || r.ReferencesPostponed || r.Released > 0
	comparison.Missing += r.Missing
	if comparison.First == "" {
		comparison.First = r.First
	}
	comparison.SharedBytes += r.SharedBytes
	comparison.SharedPart += r.SharedPart
	err = v.Disk.Housekeeping.Update(func(h *backing.Housekeeping) { recordProgress(h, comparison, r.Complete) })
	if err != nil {
		log.Warn("cannot persist the progress of housekeeping; it starts over at the next mount", "err", err, alert.Ongoing("housekeeping"))
	} else {
		alert.Clear(log, "housekeeping")
	}
	if r.Complete && comparison.Verify {
		k.opt.Metrics.Missing(comparison.Missing)
	}
	took := time.Since(began).Round(time.Millisecond)
	log.Info("housekeeping", "requests", r.Requests, "objects", r.Objects, "took", took, "whole", r.Complete,
		"orphans", r.Orphans.Uploads, "orphan_bytes", r.Orphans.Bytes, "held_back", r.Orphans.Held, "not_ours", r.Orphans.Foreign,
		"missing", r.Missing, "uploaded_again", r.Reuploads, "stale_references", r.StaleReferences)
}

// recordProgress stores in h the progress of a comparison, or its results if it is complete.
func recordProgress(h *backing.Housekeeping, comparison backing.Comparison, whole bool) {
	h.Under = &comparison
	if !whole {
		return
	}
	h.Under = nil
	h.SharedBytes, h.SharedPart = comparison.SharedBytes, comparison.SharedPart
	if comparison.Sweep {
		h.Swept = comparison.Began
		h.Unconfirmed = slices.DeleteFunc(h.Unconfirmed, func(p backing.Period) bool { return p.Swept && !p.HasOrphans })
	}
	if comparison.References && !comparison.Repeat {
		h.Restored = time.Time{}
	}
	if comparison.Verify {
		h.Verified = comparison.Began
		h.Missing = comparison.Missing
		h.First = comparison.First
	}
}

// ownerRequests is how many requests ownership.Manager.Check takes.
const ownerRequests = 2

func (k *Housekeeper) compare(ctx context.Context, comparison backing.Comparison, orphans *share.Deletions) (sweep.Result, error) {
	v := k.Volume
	if err := v.Owner.Check(ctx); err != nil {
		return sweep.Result{At: comparison.At, Requests: ownerRequests}, err
	}
	if err := v.Scanner.Wait(ctx); err != nil { // an unread marker would appear to be missing
		return sweep.Result{At: comparison.At, Requests: ownerRequests}, err
	}
	if err := v.Resume(ctx); err != nil { // the upload of a removed segment would appear to be an orphan
		return sweep.Result{At: comparison.At, Requests: ownerRequests}, err
	}
	stored := v.Sweeper.View()
	shared := stored.Shared()
	suspect := map[string]bool{}
	if shared != nil {
		orphans.Group = shared.Group
		shared.Release = func(s bucket.Stem) { orphans.Add(share.Release{Upload: s}) }
		shared.Suspect = func(partition string) { suspect[partition] = true }
		shared.OwnOnly = !k.listsWholeGroup(comparison, shared)
		if comparison.References {
			shared.Stale = stored.Stale()
		}
	}
	minAge := k.opt.MinAge
	if comparison.References { // the lost disk's uploads are no longer in flight
		minAge = min(minAge, restoreDelay)
	}
	r, err := sweep.Run(ctx, sweep.Options{
		Store: k.opt.Store, Volume: stored, Prefix: k.opt.Prefix, Dirs: stored.Dirs(), Owner: bucket.OwnerKey(k.opt.Prefix, v.Owner.Identity().Name),
		Shared: shared, DeleteOrphans: comparison.Sweep, MinAge: minAge, Clock: v.Clock, Verify: comparison.Verify, RequestBudget: k.opt.Requests, Log: k.Log,
	}, comparison.At)
	r.Requests += ownerRequests
	if err == nil && comparison.Verify {
		r = k.replaceUploads(ctx, stored, suspect, comparison.At, r)
	}
	return r, err
}

// listsWholeGroup reports whether a comparison includes the shared partitions that the volume lacks.
func (k *Housekeeper) listsWholeGroup(comparison backing.Comparison, shared *sweep.Shared) bool {
	if comparison.References { // the lost disk may have had any partition
		return true
	}
	if !comparison.Sweep || shared.Clone {
		return false
	}

	rotation := sweep.Rotation{Self: shared.Group.Volume, Others: shared.Group.Others(), Interval: k.opt.SweepInterval}
	return rotation.Due(k.Volume.Disk.Housekeeping.Read().Swept, comparison.Began)
}

// release runs the next steps of deleting shared orphans. Each deletion takes minutes. If the mount
// ends first, a later sweep finds the orphan again.
func (k *Housekeeper) release(ctx context.Context, orphans *share.Deletions) {
	if orphans.Pending() == 0 {
		return
	}
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	err := k.Volume.Owner.Check(ctx)
	if err == nil {
		_, _, err = orphans.Advance(ctx)
	}
	if err == nil {
		alert.Clear(k.Log, "housekeeping of shared objects")
	} else if ctx.Err() == nil {
		k.Log.Warn("cannot delete unreferenced shared objects; retrying", "objects", orphans.Pending(), "err", err, alert.Ongoing("housekeeping of shared objects"))
	}
}

// replaceUploads repairs segments of the given partitions from other copies. r is the result of a
// sweep that began after the key from. replaceUploads returns r with the segments that stay damaged
// counted as missing. After a repair the sweep's count is stale, so the next pass repeats the same
// keys.
func (k *Housekeeper) replaceUploads(ctx context.Context, stored *volume.SweepView, partitions map[string]bool, from string, r sweep.Result) sweep.Result {
	repeat := false
	for _, key := range slices.Sorted(maps.Keys(partitions)) {
		repaired, damaged, err := stored.ReplaceUploads(ctx, key)
		if err != nil && !errors.Is(err, context.Canceled) {
			k.Log.Warn("cannot switch segments to other copies; the next comparison retries", "partition", key, "err", err)
		}
		repeat = repeat || repaired > 0
		for _, rec := range damaged {
			reg := stored.Registry()[rec.Incarnation]
			if object := reg.Key(rec, bucket.LogSuffix); object <= from || object > r.At {
				continue // another pass counts it
			}
			r.Missing++
			if r.First == "" {
				r.First = reg.Path + "/" + backing.SegmentName(rec.Start)
			}
		}
	}
	if repeat {
		return sweep.Result{At: from, Requests: r.Requests, Objects: r.Objects, Orphans: r.Orphans, Reuploads: r.Reuploads}
	}
	return r
}

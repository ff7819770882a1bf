package clusterwatch

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// maxTransactionWait limits the wait for transactions in one round, which delays the next capture.
const maxTransactionWait = 30 * time.Second

// writePoint finishes the round's draft, and stores the point. It renews the lease unless another
// mount may be able to read more. The error is the store's.
func (w *Watcher) writePoint(ctx context.Context, c *capture) error {
	point, delay, fit := w.readPoint(ctx, c)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	progress := w.undelayed()
	progress.Delay = delay
	if delay != "" {
		progress.Delayed = cmp.Or(w.progress.Load().Delayed, time.Now().UTC())
	}
	defer func() { w.progress.Store(&progress) }()

	b := w.opt.Backup
	ctx, cancel := storeContext(ctx)
	defer cancel()
	if err := b.CheckOwner(ctx); err != nil {
		return err
	}
	if b.Suspended() { // since the round began
		return errSuspended
	}
	if point != nil {
		if err := w.addChanges(ctx, point); err != nil {
			return fmt.Errorf("compare with the earlier recovery points: %w", err)
		}
		if err := clusterstate.WritePoint(ctx, b.Store, b.Prefix, b.Volume(), point); err != nil {
			return err
		}
		w.previous = point
		progress.Point = point.State.Captured
		progress.Accidents, progress.MoreAccidents = accidentsOf(point)
	}
	if fit && incomplete(w.state) == nil {
		if err := w.renewLease(ctx, c, progress); err != nil {
			return err
		}
	}
	if point == nil || time.Now().Before(w.expiryDue) {
		return nil
	}
	return w.expirePoints(ctx, &progress)
}

// undelayed returns the current progress without its delay.
func (w *Watcher) undelayed() clusterstate.Progress {
	p := *w.progress.Load()
	p.Delay = ""
	p.Delayed = time.Time{}
	return p
}

// readPoint returns the next point or nil, and the value of [clusterstate.Progress.Delay]. fit is false if
// this mount could not reach a broker.
func (w *Watcher) readPoint(ctx context.Context, c *capture) (_ *clusterstate.Point, delay string, fit bool) {
	if err := c.draft.readWatermarks(ctx, c); err != nil {
		return nil, "the topics cannot be listed: " + err.Error(), false
	}

	// A draft keeps waiting in later rounds. A new one would wait for later transactions, and might never finish.
	w.waiting = cmp.Or(w.waiting, c.draft)
	delay = w.waiting.awaitTransactions(ctx, c, min(w.opt.Interval/4, maxTransactionWait))
	if w.waiting != c.draft {
		c.draft.awaitTransactions(ctx, c, 0)
	}
	if delay == "" {
		w.settled, w.waiting = w.waiting, nil
	}
	if w.settled == nil {
		w.settled = w.inheritedDraft(ctx, c.draft.state)
	}

	f, err := c.draft.rebased(cmp.Or(w.settled, w.waiting)).finish(ctx, c, w.opt.Clock.Now)
	if err != nil {
		return nil, "the topics cannot be listed: " + err.Error(), false
	}
	if err := firstError("partition", f.unread); err != nil && delay == "" {
		delay = "no end offset of " + err.Error()
	}
	return f.Point, delay, !f.unreachable
}

// inheritedDraft returns the draft of the last stored point if that is recent, or nil. With it, a long transaction
// leaves no end unknown after a restart or a change of the writer.
func (w *Watcher) inheritedDraft(ctx context.Context, state *clusterstate.State) *draft {
	ctx, cancel := storeContext(ctx)
	defer cancel()
	c := &comparison{backup: w.opt.Backup, next: &clusterstate.Point{State: state}, read: map[string]*clusterstate.Point{}}
	last := c.pointSince(ctx, time.Time{})
	if last == nil || !last.HasMargins || state.Captured.Sub(last.Ended) > clusterstate.AnnouncedLoss(w.opt.Interval) {
		return nil
	}
	return draftOf(last)
}

func (w *Watcher) renewLease(ctx context.Context, c *capture, progress clusterstate.Progress) error {
	b := w.opt.Backup
	topics, groups := knownNames(w.state)
	l := &clusterstate.Lease{
		Volume: b.Volume(), Series: w.state.Series(), Written: w.opt.Clock.Now().UTC(), Timeout: 2 * (w.opt.Interval + time.Since(c.began)),
		Topics: len(topics), Groups: len(groups), Progress: progress, KeepDeleted: b.KeepDeleted, History: b.History(),
	}
	if stored := w.saver.stored.Load(); stored != nil {
		l.Saved = stored.Captured
	}
	return clusterstate.WriteLease(ctx, b.Store, b.Prefix, c.cluster, l)
}

// listPage is the number of keys that one LIST request returns.
const listPage = 1000

// expirePoints deletes the expired points. A long history has many points, so the next call is due
// after as many intervals as the listing had pages.
func (w *Watcher) expirePoints(ctx context.Context, progress *clusterstate.Progress) error {
	b := w.opt.Backup
	points, _, err := clusterstate.ListPoints(ctx, b.Store, b.Prefix, w.state.Cluster)
	if err != nil {
		return err
	}
	own, err := w.ownPoints(ctx, points, progress)
	if err != nil {
		return err
	}
	keys := expired(own, w.state, w.opt.Clock.Earliest(), w.opt.Interval, b.History(), max(minMaxAge, b.KeepDeleted))
	if len(keys) > 0 {
		if err := b.Store.Delete(ctx, keys...); err != nil {
			return fmt.Errorf("delete the expired recovery points: %w", err)
		}
	}
	if pages := len(points)/listPage + 1; pages > 1 {
		w.expiryDue = time.Now().Add(time.Duration(pages) * w.opt.Interval)
	}
	return nil
}

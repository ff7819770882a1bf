package mountstatus

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	// claimInterval is how often a mount that has written no heartbeat checks for its first.
	claimInterval = time.Second
	// The time between two checks of the health is checkCostFactor times what the last check took,
	// within these bounds. A check visits every segment.
	minCheckInterval = 5 * time.Second
	maxCheckInterval = time.Minute
	checkCostFactor  = 500
	// stallPoll is how soon a check follows the beginning or the end of a stall of the disk.
	stallPoll = time.Second
	// uploadsTimeout is how long a summary waits for Publisher.Uploads, before it repeats the last
	// result.
	uploadsTimeout = 3 * time.Second

	// A health that keeps changing is published once in changeInterval, after changeBurst changes.
	changeInterval = time.Minute
	changeBurst    = 10

	writeTimeout  = 30 * time.Second
	deleteTimeout = 5 * time.Second
	retryDelay    = 30 * time.Second
	// writeAlert names the condition that the store refuses the summary.
	writeAlert = "status-summary"
)

// publisher writes a mount's summary after each heartbeat, at each change of its health, and after a
// large change of its size in the store.
type publisher struct {
	Store          *bucket.Bucket
	Prefix, Volume string
	// Heartbeat returns when the mount wrote its last heartbeat, or zero unless it owns the volume.
	Heartbeat func() time.Time
	// Summary must not wait for the disk.
	Summary func() *summary.Summary
	// Uploads completes a summary that is about to be written. It may be nil, and may wait for the
	// disk.
	Uploads func() *summary.Uploads
	// Checkpointed returns when the broker last wrote its high watermarks, or zero. It may be nil, and may
	// wait for the disk.
	Checkpointed func() time.Time
	// DiskStalled reports whether the mount's disk is stalled.
	DiskStalled func() bool
	// StoreFails reports whether the mount's other requests to the store are failing.
	StoreFails func() bool
	// Transient deletes the summary when Heartbeat returns zero again, and when Run ends.
	Transient bool
	Log       *slog.Logger

	uploads *lastKnown[*summary.Uploads] // nil if Uploads is

	checked   *summary.Summary // at the last check; nil before the first
	published *summary.Summary // nil if the content of the object is unknown
	written   time.Time        // when published was written
	heartbeat time.Time        // the last one before published
	failing   bool             // the current failure has been logged
	changes   time.Time        // each published change advances it by changeInterval
}

// Run publishes until ctx ends.
func (p *publisher) Run(ctx context.Context) {
	if p.Uploads != nil {
		p.uploads = newLastKnown(p.Uploads, uploadsTimeout)
		defer p.uploads.Wait()
	}

	for p.checkAndWait(ctx) {
	}
	p.deleteTransient(context.WithoutCancel(ctx))
}

// checkAndWait runs a check, and waits until the next one is due. It returns false if ctx has
// ended.
func (p *publisher) checkAndWait(ctx context.Context) bool {
	stalled := p.DiskStalled()
	delay := p.check(ctx)
	for delay > 0 && p.DiskStalled() == stalled && clock.Sleep(ctx, min(delay, stallPoll)) {
		delay -= stallPoll
	}
	return ctx.Err() == nil
}

// deleteTransient tries once to delete a transient summary. Readers ignore one that is not renewed.
func (p *publisher) deleteTransient(ctx context.Context) {
	if !p.Transient || p.heartbeat.IsZero() {
		return
	}
	p.published = nil
	p.heartbeat = time.Time{}
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	key := summary.Key(p.Prefix, p.Volume)
	if err := p.Store.Delete(ctx, key); err != nil {
		p.Log.Info("an outdated status summary stays in the store", "object", key, "err", err)
	}
}

// check publishes the summary if it is due, and returns the time until the next check.
func (p *publisher) check(ctx context.Context) time.Duration {
	heartbeat := p.Heartbeat()
	if heartbeat.IsZero() {
		p.deleteTransient(ctx)
		return claimInterval
	}
	began := time.Now()
	s := p.Summary()
	p.dateBrokerChange(ctx, s, began)
	next := min(max(checkCostFactor*time.Since(began), minCheckInterval), maxCheckInterval)
	if p.published != nil && heartbeat.Equal(p.heartbeat) && !p.sizesOutdated(s) {
		if sameHealth(s, p.published) || p.changes.Sub(began) > (changeBurst-1)*changeInterval {
			return next
		}
		if p.changes.Before(began) {
			p.changes = began
		}
		p.changes = p.changes.Add(changeInterval)
	}
	p.published = nil
	if p.uploads != nil {
		s.Uploads, _ = p.uploads.Get()
	}
	if err := p.write(ctx, s); err != nil {
		p.report(err)
		return max(next, retryDelay)
	}
	p.published = s
	p.written = began
	p.heartbeat = heartbeat
	p.failing = false
	alert.Clear(p.Log, writeAlert)
	return next
}

// dateBrokerChange sets [summary.Summary.BrokerChanged].
func (p *publisher) dateBrokerChange(ctx context.Context, s *summary.Summary, now time.Time) {
	last := p.checked
	if last == nil && s.BrokerStopped {
		// The readers of the store expect no recovery point from that time on, also after a restart of the mount.
		ctx, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		last, _ = summary.Read(ctx, p.Store, objstore.Info{Key: summary.Key(p.Prefix, p.Volume)}) // the time is then unknown

		// The broker may have ended long ago, together with the previous mount.
		if p.Checkpointed != nil {
			checkpointed := clock.NotAfter(p.Checkpointed(), now).UTC()
			now = cmp.Or(checkpointed, now)
			if last != nil && last.BrokerStopped && checkpointed.After(last.BrokerChanged) { // it has run without a mount
				last.BrokerChanged = checkpointed
			}
		}
	}
	if last != nil && last.VolumeID == s.VolumeID {
		s.BrokerChanged = last.BrokerChanged
		if s.BrokerStopped != last.BrokerStopped {
			s.BrokerChanged = now.UTC()
		}
	}
	p.checked = s
}

// sizesOutdated reports whether a size in the store has changed by more than 5 % since a summary that
// is at least changeInterval old.
func (p *publisher) sizesOutdated(s *summary.Summary) bool {
	differs := func(a, b int64) bool { return max(a-b, b-a) > a/20 }
	old := p.published
	changed := differs(s.Stored+s.Saved, old.Stored+old.Saved) ||
		differs(s.Tails, old.Tails) || differs(s.Removed, old.Removed)
	return changed && time.Since(p.written) >= changeInterval
}

// sameHealth reports whether two summaries differ at most in their figures and texts.
func sameHealth(a, b *summary.Summary) bool {
	return a.Epoch == b.Epoch && a.Cluster == b.Cluster && a.Node == b.Node && a.Page == b.Page &&
		a.Directory == b.Directory && a.BrokerStopped == b.BrokerStopped && a.Replaces == b.Replaces &&
		a.Starting == b.Starting && a.Backup == b.Backup && slices.Equal(a.Brokers, b.Brokers) &&
		slices.EqualFunc(a.Problems, b.Problems, sameProblem)
}

// write replaces the summary. A mount that has lost its encryption key cannot report that, so it
// deletes the summary that still calls it healthy.
func (p *publisher) write(ctx context.Context, s *summary.Summary) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	err := summary.Write(ctx, p.Store, p.Prefix, p.Volume, s)
	if errors.Is(err, codec.ErrKey) {
		return errors.Join(err, p.Store.Delete(ctx, summary.Key(p.Prefix, p.Volume)))
	}
	return err
}

// report logs a failure. The status has problems of its own for a failing store and for a
// missing key.
func (p *publisher) report(err error) {
	const message = "cannot publish the status summary, so `tierfs status --from` does not show this mount's health"
	if p.failing || p.StoreFails() || objstore.IsOutage(err) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, codec.ErrKey) {
		p.Log.Debug(message, "err", err)
		return
	}
	p.failing = true
	p.Log.Warn(message, "err", err, alert.Ongoing(writeAlert))
}

// sameProblem ignores the figures in a problem's text, which change all the time. A further loss of
// records is a new problem.
func sameProblem(a, b status.Problem) bool {
	return a.Code == b.Code && (a.Code != "records-lost" || a.Since.Equal(b.Since))
}

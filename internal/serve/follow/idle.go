package follow

import (
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
)

const (
	// idleAfter is how long the polls continue after a client's request. It must exceed the longest wait
	// of a fetch, which relies on [Bucket.Changed].
	idleAfter = time.Minute
	// minProbeInterval is the least time between two probes. It is no multiple of the default interval,
	// so that the jitter of the ticks does not delay a probe by another interval.
	minProbeInterval = 25 * time.Second
)

// idleState belongs to the goroutine that polls.
type idleState struct {
	active time.Time // when it last noticed a client; zero if never
	probed time.Time
	failed bool // the last probe has failed
}

// skipPoll reports whether no client needs the next poll. It then marks the snapshot as outdated, so
// that the next client waits for a poll.
func (b *Bucket) skipPoll(idle *idleState) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.asked {
		idle.active = time.Now()
	}
	if time.Since(idle.active) < idleAfter {
		return false
	}
	b.outdated = true
	return true
}

// probe sends one LIST if it is due, so that the log and [Bucket.Polled] show an outage without clients.
func (b *Bucket) probe(idle *idleState) {
	if time.Since(idle.probed) < minProbeInterval {
		return
	}
	idle.probed = time.Now()

	o := b.opt.Catalog
	pager := bucket.PagerBelow(o.Store, o.Prefix)
	pager.Options.Delimited = true
	_, _, err := pager.Peek(b.ctx)
	if err != nil {
		b.reportFailedPoll(err)
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	// Clients do not wait for a poll in an outage, so one failed request must not count as one.
	b.failing = err != nil && (b.failing || idle.failed)
	idle.failed = err != nil
	if err == nil {
		b.polled = idle.probed
	}
}

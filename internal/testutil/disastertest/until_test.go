package disastertest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attachdir"
)

// judgeUntil resolves the log as of each time at which a batch was produced. The partition had that
// batch then, so an attach must not silently make it empty. Only a deletion justifies a loss.
func (w *world) judgeUntil(p *partition, l *catalog.Log) {
	if w.bucket.damaged {
		return
	}
	for _, b := range p.tip.since(0) {
		if b.prev != nil && b.prev.time.Equal(b.time) {
			continue
		}
		r, err := attachdir.Resolve(w.t.Context(), l, b.time)
		w.must(err)
		if r.End == r.Start && b.next <= r.Start && len(r.Losses) == 0 {
			w.fault(silentLoss, "%s is empty at offset %d as of the time when it had offset %d", p.name, r.Start, b.base)
		}
		if len(r.Losses) > 0 && (r.Start == 0 || r.End > r.Start) {
			w.fault(falseFinding, "%s from %d to %d, as of offset %d: %s", p.name, r.Start, r.End, b.base, r.Losses)
		}
	}
}

// TestUntilAfterEmptying checks that --until accepts a time after retention has emptied a partition,
// although the manifests are newer than that time, and refuses a time before it.
func TestUntilAfterEmptying(t *testing.T) {
	ids := prepareSeeds(t)
	synctest.Test(t, func(t *testing.T) {
		ids.use(t, 0)
		w := newWorld(t, 0)
		defer w.end()
		p := newTable(w)
		p.broker.stop(true)
		p.broker.compacts = false
		p.broker.start()
		for len(p.segments) < 2 || len(p.active().batches) > 0 {
			p.add(plainData, 1)
			p.roll()
		}
		before := time.Now()
		p.pause()
		for len(p.segments) > 1 {
			p.deleteSegment(p.segments[0].base)
			p.segments = p.segments[1:]
		}
		time.Sleep(2 * manifestInterval)
		after := time.Now()
		p.pause()
		p.broker.stop(true) // writes the manifests once more

		c, err := catalog.Open(t.Context(), catalog.Options{Store: w.bucket.store, Prefix: w.prefix, SharePrefix: w.prefix})
		w.must(err)
		l, err := c.Log(t.Context(), catalog.Query{Name: p.partition.name, TopicID: p.partition.topicID, Tails: true})
		w.must(err)
		for until, losses := range map[time.Time]int{before: 1, after: 0} {
			r, err := attachdir.Resolve(t.Context(), l, until)
			w.must(err)
			if r.Start == 0 || len(r.Losses) != losses {
				t.Errorf("until %v: the log starts at %d and has the losses %q, want %d", until, r.Start, r.Losses, losses)
			}
		}
	})
}

//go:build ci

package disaster

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachdir"
)

// TestUntilAfterEmptying checks that --until accepts a time after retention has emptied a partition,
// although the manifests are newer than that time, and refuses a time before it.
func TestUntilAfterEmptying(t *testing.T) {
	runWorld(t, prepareSeeds(t), 0, func(w *world) {
		t := w.t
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

		c, err := catalog.Open(t.Context(), catalog.Options{Store: bucket.Plain(w.bucket.store), Prefix: w.prefix, SharePrefix: w.prefix})
		w.must(err)
		l, err := c.OpenLog(t.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: p.partition.name, TopicID: p.partition.topicID}})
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

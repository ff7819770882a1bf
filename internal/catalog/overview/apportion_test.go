package overview

import (
	"iter"
	"math"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/metrics/status"
)

// uploadsOf returns the uploads with a range of numbers that a node has, or all of them for node -1.
// Each upload is on three of the nodes 0 to 4, and node 5 has replaced node 0. Most are small.
func uploadsOf(node int, from, to uint64) iter.Seq2[uint64, int64] {
	return func(yield func(uint64, int64) bool) {
		for id := from; id < to; id++ {
			has := node < 0 || (id+uint64(node))%5 < 3
			if has && !yield(id, 1<<30>>(id%7*2)) {
				return
			}
		}
	}
}

// The volumes have far more uploads than their samples. One of them is dead and pins old uploads, and
// another one has removed uploads that the others still have.
func TestSizeOfALargeStore(t *testing.T) {
	const removedFrom, currentFrom, end = 5_000, 15_000, 100_000
	inWorld(t, func(w *world) {
		for node := range 6 {
			removed, current, age := uint64(removedFrom), uint64(currentFrom), time.Duration(0)
			switch node {
			case 0:
				removed, age = 0, time.Hour
			case 1:
				current += 5_000
			}
			w.mount(node, func(s *summary.Summary) {
				s.Sizes = summary.Sizes{Local: 1, Tails: 1 << 40}
				s.Cost, s.StoragePrice = &status.Cost{RequestsToday: 1}, 1<<10
				s.Uploads = &summary.Uploads{
					Current: summary.SampleOf(uploadsOf(node, current, end)), Removed: summary.SampleOf(uploadsOf(node, removed, current)),
				}
			}).Claim(age)
		}
		sum := func(node int, from, to uint64) (n int64) {
			for _, size := range uploadsOf(node, from, to) {
				n += size
			}
			return n
		}
		current := sum(-1, currentFrom, end)
		removed := sum(0, 0, removedFrom) + sum(-1, removedFrom, currentFrom)
		c := w.read()
		for kind, pair := range map[string][2]int64{
			"segments": {c.Totals.Stored, current}, "history": {c.Totals.Removed, removed}, "tails": {c.Totals.Tails, 6 << 40},
			"cost": {int64(c.Totals.Costs[0].StorageMonth), (current + removed + 6<<40) >> 20},
		} {
			ratio := float64(pair[0]) / float64(pair[1])
			t.Logf("%s: %.3f", kind, ratio)
			if math.Abs(ratio-1) > 0.1 {
				t.Errorf("%s: got %d, want %d", kind, pair[0], pair[1])
			}
		}
		if c.Totals.Local != 5 || c.Totals.Costs[0].RequestsToday != 5 || c.Volumes[0].Summary.Uploads != nil {
			t.Errorf("the dead volume's disk or its sample remains: %+v", c.Totals)
		}
		if b, _ := w.Bytes(summary.Key(prefix, "kafka-1")); len(b) > 35_000 {
			t.Errorf("a summary has %d bytes", len(b))
		}
	})
}

// The estimate of a mount without a sample fits only the other mounts' estimates.
func TestSizeDuringAnUpgrade(t *testing.T) {
	inWorld(t, func(w *world) {
		old := w.mount(1, func(s *summary.Summary) { s.Stored = 50 })
		w.mount(2, func(s *summary.Summary) {
			s.Stored = 50
			s.Uploads = &summary.Uploads{Current: summary.Sample{Sizes: map[uint64]int64{1: 100}}}
		})
		for _, age := range []time.Duration{0, time.Hour} {
			old.Claim(age)
			if got := w.read().Totals.Stored; got != 100 {
				t.Errorf("with a heartbeat of the age %s: %d bytes", age, got)
			}
		}
	})
}

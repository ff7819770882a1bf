//go:build system

package deleted

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/testutil/clocktest"
)

const month = 30 * 24 * time.Hour

// Kafka removes a segment, and later the topic with its tail. A clock that is wrong meanwhile or
// afterwards does not shorten their periods.
func TestWrongClock(t *testing.T) {
	for name, tc := range map[string]struct {
		atRemoval, later time.Duration // by how much the clock is ahead
		restarts         bool          // after each step
	}{
		"ahead at the removal":                  {atRemoval: month},
		"behind at the removal":                 {atRemoval: -month},
		"ahead later":                           {later: month},
		"behind later":                          {later: -month},
		"behind at a restart and the removal":   {atRemoval: -month, restarts: true},
		"ahead at a restart after the removal":  {later: month, restarts: true},
		"behind at a restart after the removal": {later: -month, restarts: true},
	} {
		// keepsForPeriod calls remove with a wrong clock, and returns just before the period is over.
		keepsForPeriod := func(b *broker, remove func()) {
			step := func(ahead time.Duration) {
				b.machine.Set(ahead)
				if tc.restarts {
					b.remount()
				}
				b.volume.Deleted.Wake()
			}
			step(tc.atRemoval)
			end := time.Now().Add(period)
			remove()
			b.after(settle)
			step(tc.later)
			b.after(2 * settle)
			step(0)
			b.after(time.Until(end) - time.Second)
		}

		t.Run(name+"/history", func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				a := w.keeping("a", 1, withMachine)
				keepsForPeriod(a, func() { a.retention(0) })
				w.wantLogs("10-40", "0-40")
				w.after(settle)
				w.wantNoHistory("10-40", a)
			})
		})

		t.Run(name+"/deleted topic", func(t *testing.T) {
			bubble(t, false, func(t *testing.T, w *world) {
				a := w.keeping("a", 1, withMachine, withTails)
				a.produce(45)
				w.after(settle)
				keepsForPeriod(a, a.remove)
				w.want("old deleted 0-40")
				w.wantTailEnd(45)
				w.after(settle)
				w.wantNothing()
			})
		})
	}
}

// A mount that starts with a clock that is ahead keeps a deleted topic longer, but the catalog has the
// true time of the deletion.
func TestDeletionIsPlacedByTheStore(t *testing.T) {
	bubble(t, false, func(t *testing.T, w *world) {
		a := w.keeping("a", 1, withMachine, func(b *broker) { b.machine.Set(month) })
		deleted := time.Now()
		a.remove()
		w.after(settle)

		topics, _, err := w.catalog().Topics(t.Context())
		w.must(err)
		if len(topics) != 1 || topics[0].Deleted.Sub(deleted).Abs() > time.Second {
			t.Errorf("the topic was deleted at %v, but the store has %+v", deleted, topics)
		}
	})
}

func withMachine(b *broker) { b.machine = new(clocktest.Machine) }

// wantTailEnd checks where the only topic ends with its tail.
func (w *world) wantTailEnd(want uint64) {
	w.t.Helper()
	c := w.catalog()
	topics, _, err := c.Topics(w.t.Context())
	w.must(err)
	q := catalog.ReadQuery{Partition: topics[0].Partition(0)}
	l, err := c.Log(w.t.Context(), q)
	w.must(err)
	if l.End() != want {
		w.t.Errorf("the log ends at %d, not at %d", l.End(), want)
	}
}

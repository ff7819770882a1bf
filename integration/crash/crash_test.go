//go:build ci

package crash

import (
	"testing"
	"time"
)

// TestKilled runs the crash matrix.
func TestKilled(t *testing.T) {
	count := &tally{kills: map[string]int{}, want: map[string]bool{}}
	began := time.Now()
	t.Run("all", func(t *testing.T) {
		for _, g := range groups() {
			t.Run(g.name, func(t *testing.T) {
				t.Parallel()
				count.expect(g.points())
				v := newVolume(t, "", crash, through)
				v.must(v.restart())
				for round := range rounds() {
					v.round(g, round, count)
				}
				v.must(v.daemon.Stop())
				v.must(v.restart())
				v.awaitIdle("after a clean restart")
				v.must(v.daemon.Stop())
				v.forgotten()
				v.checkLeft("after all")
			})
		}
		singly(t, "mint", firstMountSteps, count, duringFirstMount)
		singly(t, "full", fullSteps, count, withoutSpace)
	})
	if !t.Failed() {
		count.report(t)
	}
	t.Logf("in %v", time.Since(began))
}

// singly kills a separate volume at each point.
func singly(t *testing.T, name string, steps []string, count *tally, kill func(t *testing.T, p point)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		count.expect(around(steps))
		for range rounds() {
			for _, p := range around(steps) {
				t.Run(p.name(), func(t *testing.T) { kill(t, p) })
				count.add(p)
			}
		}
	})
}

// duringFirstMount kills a volume during its first mount.
func duringFirstMount(t *testing.T, p point) {
	v := newVolume(t, "", crash, through)
	v.must(v.killStart(p))
	v.must(v.restart())
	v.must(v.newPartition(uploaded.prefix()).fill())
	v.awaitIdle("after the first mount")
	v.must(v.daemon.Stop())
	v.forgotten()
}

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
		singly(t, "damaged", formatVersionSteps, count, damaging)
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

// damaging kills a volume just before it uploads its first unverified segment, which raises the
// volume's format version.
func damaging(t *testing.T, at point) {
	v := newVolume(t, "", crash, through)
	v.must(v.restart())
	process, from := v.daemon.Process(), v.daemon.Log().Len()
	p := v.newPartition(uploaded.prefix())
	p.damaged = true

	// The daemon may die before fill has written the checkpoints, for which a damaged segment waits.
	v.must(v.flushedTo(p.dir, 1<<40))
	v.order(at.order(crash))
	if err := p.fill(); !v.explainedByDeath(err) {
		v.must(err)
	}
	v.must(v.died(process, from, at.name()))
	v.must(v.restart())
	v.awaitIdle("after the kill")
	v.must(v.daemon.Stop())
	v.forgotten()
	v.checkLeft("after the kill")
}

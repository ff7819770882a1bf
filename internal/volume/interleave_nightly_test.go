//go:build nightly

package volume

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// TestInterleavings pauses each background operation at each of its points, including between the
// PUT and the commit, and lets the broker act there. If the operation holds the segment's lock, the
// broker waits and acts right afterwards. In half of the cases, a reader has opened the segment
// earlier and reads it throughout. By default, the test runs a third of all combinations.
func TestInterleavings(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for _, a := range []actor{
		uploader(local), evictor(uploaded), rehydrator(remoteOnly), garbageCollector(withOldObjectPending),
		examiner(intactSuspect), evictor(intactSuspect),
	} {
		a.points = []string{""} // there is no other actor
		for i, p := range pointsOf(t, a) {
			for _, in := range interruptions() {
				for _, open := range []bool{false, true} {
					if !soak() && random.IntN(3) > 0 {
						continue
					}
					t.Run(fmt.Sprintf("%s/%d %s/%s/open %v", a.name, i, p, in.name, open), func(t *testing.T) {
						t.Parallel()
						interleave(t, []actor{a}, []int{i}, in, open)
					})
				}
			}
		}
	}
}

// TestInterleavingsOfTwo pauses one background operation at one of its points, runs a second
// operation on the same segment up to one of its points, and lets the broker act there. By default,
// the test runs a sample of the combinations.
func TestInterleavingsOfTwo(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for _, pair := range [][2]actor{
		{uploader(local), evictor(uploaded)}, {evictor(uploaded), rehydrator(remoteOnly)}, {rehydrator(remoteOnly), evictor(uploaded)},
		{evictor(uploaded), evictor(uploaded)}, {uploader(local), uploader(local)},
		{garbageCollector(withRecreatedSegment), uploader(withRecreatedSegment)}, {uploader(withRecreatedSegment), garbageCollector(withRecreatedSegment)},
		{garbageCollector(withOldObjectPending), rehydrator(remoteOnly)}, {rehydrator(withOldObjectPending), garbageCollector(withOldObjectPending)},
		{evictor(intactSuspect), examiner(intactSuspect)}, {examiner(intactSuspect), evictor(intactSuspect)},
	} {
		var all []func()
		second := len(pointsOf(t, pair[1]))
		for i, p := range pointsOf(t, pair[0]) {
			for j := range second {
				for k, in := range interruptions() {
					all = append(all, func() {
						name := fmt.Sprintf("%s/%d %s/%s/%d/%s", pair[0].name, i, p, pair[1].name, j, in.name)
						t.Run(name, func(t *testing.T) {
							t.Parallel()
							interleave(t, pair[:], []int{i, j}, in, (i+j+k)%2 == 0)
						})
					})
				}
			}
		}
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		if !soak() {
			all = all[:20]
		}
		for _, run := range all {
			run()
		}
	}
}

// TestInterleavingsOfARepair pauses a repair at each of its points, and lets the broker act there. The
// action applies either to the damaged bytes or to the repaired ones, and is not lost once the repair
// has examined the segment.
func TestInterleavingsOfARepair(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	damaged := func(w *world) []byte {
		b := slices.Clone(firstLog(w))
		b[len(b)-1]++
		return b
	}
	a := repairer(func(w *world) {
		uploaded(w)
		w.do(mutation(Write, 0, overwrite(0, damaged(w)))(w))
	})
	a.points = []string{""}

	for i, p := range pointsOf(t, a) {
		for _, in := range interruptions() {
			if !soak() && random.IntN(3) > 0 {
				continue
			}
			t.Run(fmt.Sprintf("%d %s/%s", i, p, in.name), func(t *testing.T) {
				t.Parallel()
				w := raceWorld(t)
				a.prepare(w)
				before := w.segment("t-0", w.starts[0]).Record
				unrepaired := &world{starts: w.starts, logs: map[uint64][]byte{w.starts[0]: damaged(w)}}
				allowed := []outcome{in.want(w), in.want(unrepaired)}
				if in.isAccident() && strings.HasPrefix(p, "store:") { // the repair examines the segment afterwards
					allowed = append(allowed, whole(w)...)
				}

				c := &chain{w: w, actors: []actor{a}, at: []int{i}, seen: make([]atomic.Int64, 1), last: func() error { return in.run(w) }}
				w.points(c.see)
				c.run(0)
				c.all.Wait()
				c.run(1)
				w.points(func(string) {})

				for range 2 {
					w.collectAll()
					wantOneOf(t, w, w.dir("t-0"), allowed)
					w.reopen()
				}
				if got, want := w.logObjects(), w.liveObjects(); !slices.Equal(got, want) {
					t.Errorf("the store has %v, named are %v", got, want)
				}
				if in.isAccident() {
					w.wantOriginalBack(before)
				}
			})
		}
	}
}

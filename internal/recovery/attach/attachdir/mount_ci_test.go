//go:build ci

package attachdir

import (
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
)

// After a crash at any step, the next mount has nothing of the directory, in the store or on the
// disk, and the plan can be repeated.
func TestCrash(t *testing.T) {
	h := fixedLog()[:perFile+3]
	for name, c := range map[string]struct{ privateSource, privateTarget bool }{
		"referenced": {}, "copied": {privateSource: true}, "copied privately": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			src := newSource(t, c.privateSource, h, perFile, 0)
			plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
			for at, crashed := int64(0), true; crashed; at++ {
				b := (&broker{store: src.store.Clone(), name: "a", cluster: "fresh", node: 1, private: c.privateTarget}).format(t)
				crashed = b.crashAt(at, plan)
				b.start().update()
				b.collect()
				left := b.stateFiles(backing.AttachesDir, backing.IntentsDir, backing.TombstonesDir, "planting", "planted")
				if objects, want := segmentKeys(b.store), segmentKeys(src.store); b.has("new-0") || len(left) > 0 || !slices.Equal(objects, want) {
					t.Fatalf("a crash at step %d has left %v and %v", at, left, objects)
				}
				b.wantConfirmed(plan)
				if at%8 == 0 {
					b.prepare(plan)
					b.verify(plan, attachedAs(t, plan, h))
				}
				b.unmount()
			}
		})
	}
}

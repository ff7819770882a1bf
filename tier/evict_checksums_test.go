package tier

import (
	"testing"

	"github.com/tierfs/tierfs/internal/source"
)

// Without its sums in the store no local copy goes: the segment could not be read.
func TestOddSegmentWithoutItsSums(t *testing.T) { bubble(t, testOddSegmentWithoutItsSums) }

func testOddSegmentWithoutItsSums(t *testing.T) {
	w := oddWorld(t, damages["torn"])
	w.do(w.upload("t-0", 0))
	key, err := w.v.registry.Key(w.segment("t-0", 0).Record, source.SideSuffix)
	w.do(err)
	w.do(w.store.Delete(t.Context(), key))
	w.do(w.v.CheckOwner(t.Context()))
	w.wantRefused(w.evict("t-0", 0), ReasonLost)
	w.wantState("t-0", 0, Local)
	w.remote(0)
}

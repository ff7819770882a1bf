//go:build system

package upload

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/upload/evict"
	"github.com/tierfs/tierfs/upload/flow"
)

// One bandwidth limit applies to all concurrent rehydrations together, and nothing waits if there
// is no limit. The test uses the fake clock.
func TestRehydrateBandwidth(t *testing.T) {
	const limit = 4 << 10
	limited := time.Duration(6*segmentSize) * time.Second / limit
	for bandwidth, want := range map[int64]time.Duration{0: 0, flow.Unlimited: 0, limit: limited} {
		bubble(t, func(w *world) {
			w.evicted("a-0", "b-0")
			began := time.Now()
			_, err := w.b.Evictor.Rehydrate(w.t.Context(), evict.RehydrateOptions{Bandwidth: bandwidth})
			w.do(err)
			if took := time.Since(began); (took - want).Abs() > time.Millisecond {
				w.t.Errorf("at %d bytes a second it takes %v, want %v", bandwidth, took, want)
			}
			w.want("a-0", "uuul")
			w.want("b-0", "uuul")
		})
	}
}

//go:build system

package upload

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

// While the store is unreachable, nothing is evicted and the status reports why. Evictions resume
// when the store has recovered.
func TestNoEvictionWithoutTheStore(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.fill("b-0", 2)
		w.checkpoint(everything)
		w.open()
		w.after(time.Second)
		w.store.SetHook(func(ctx context.Context, _, _ string) error { // it hangs
			<-ctx.Done()
			return ctx.Err()
		})
		began := time.Now()
		r, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		if d := time.Since(began); r.Evicted.Segments != 0 || r.Stayed[status.ReasonUnreachable].Segments != 4 || d > evict.StallTimeout {
			t.Errorf("after %v: %+v", d, r)
		}
		if s := w.b.Status(); w.notEvictable(status.ReasonUnreachable) != 4 {
			t.Errorf("the status says %v", s.NotEvictableBytes)
		}
		w.want("a-0", "uul")
		w.store.SetHook(nil)
		w.after(2 * time.Minute) // nothing is due, so there are no requests
		if s := w.b.Status(); w.notEvictable(status.ReasonUnreachable) != 0 {
			t.Errorf("the store is back, the status says %v", s.NotEvictableBytes)
		}
		_, err = w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		w.want("a-0", "rrl")
		w.want("b-0", "rrl")
	})
}

// A segment whose object was deleted externally is uploaded again before it is evicted.
func TestLostObjectBeforeEviction(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.checkpoint(everything)
		w.open()
		w.after(time.Second)
		for _, key := range w.store.Keys() {
			if strings.HasSuffix(key, ".log") {
				w.do(w.store.Delete(w.t.Context(), key))
			}
		}
		r, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		w.want("a-0", "rl")
		if logs := w.puts.logs(); len(logs) != 2 || r.Evicted.Segments != 1 {
			t.Errorf("uploaded %v, %+v", logs, r)
		}
	})
}

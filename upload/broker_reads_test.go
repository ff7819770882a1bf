//go:build system

package upload

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/upload/evict"
)

func evictAtOnce(string) evict.Rule { return evict.Rule{Tiered: true, Size: 0} }

// The topics that the broker consumes at startup are uploaded, but not evicted.
func TestTopicsOfTheBrokerStayLocal(t *testing.T) {
	bubble(t, func(w *world) {
		want := map[string]string{
			"__remote_log_metadata-0": "uul", "_confluent-tier-state-0": "uul", "_confluent_balancer_api_state-0": "uul",
			"_confluent-metrics-0": "rrl",
		}
		offsets := map[string]uint64{}
		for dir := range want {
			w.fill(dir, 2)
			offsets[dir] = 1000
		}
		w.checkpoint(offsets)
		w.opt.Retention.For = evictAtOnce
		w.open()
		w.after(30 * time.Second)
		for dir, states := range want {
			w.want(dir, states)
		}
	})
}

// The segments of such a topic that are already remote are rehydrated.
func TestTopicsOfTheBrokerAreRehydrated(t *testing.T) {
	bubble(t, func(w *world) {
		const internal = "__remote_log_metadata-0"
		w.fill("a-0", 2)
		w.checkpoint(map[string]uint64{"a-0": 1000})
		w.opt.Retention.For = evictAtOnce
		w.open()
		w.after(30 * time.Second)
		w.want("a-0", "rrl")
		w.close()
		w.do(os.Rename(filepath.Join(w.path, "a-0"), filepath.Join(w.path, internal)))
		var size atomic.Int64
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Total: size.Load()}, nil }
		w.open()
		w.after(30 * time.Second)
		w.want(internal, "rrl")
		if _, ok := errors.AsType[*evict.NoSpaceError](w.b.Evictor.BrokerReadsError()); !ok {
			t.Errorf("on a full disk: %v", w.b.Evictor.BrokerReadsError())
		}
		size.Store(1 << 30)
		w.after(evict.RehydrationBackoffMax)
		w.want(internal, "uul")
		w.do(w.b.Evictor.BrokerReadsError())
	})
}

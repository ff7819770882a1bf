//go:build system

package upload

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

// A known loss stops every eviction of its topic. A suspected loss does so only while the disk
// has free space.
func TestRiskRestrictsEviction(t *testing.T) {
	bubble(t, func(w *world) {
		for _, p := range []string{"a-0", "b-0", "c-0"} {
			w.fill(p, 2)
		}
		w.checkpoint(everything)
		var ended, full atomic.Bool
		w.opt.Retention = evict.Retention{DiskHigh: 90, DiskLow: 80, For: func(string) evict.Rule { return evict.Rule{Tiered: true} }}
		w.opt.Retention.Risk = func(topic string) layout.Reason {
			if ended.Load() {
				return ""
			}
			return map[string]layout.Reason{"a": status.ReasonAtRisk, "b": status.ReasonInDoubt}[topic]
		}
		w.opt.Disk = func() (evict.Disk, error) {
			if full.Load() {
				return evict.Disk{Used: 95 << 30, Total: 100 << 30}, nil
			}
			return evict.Disk{Used: 85 << 30, Total: 100 << 30}, nil
		}
		w.open()
		w.after(time.Minute)
		plan, err := w.b.Evictor.PlanEviction(w.t.Context(), nil, true)
		w.do(err)
		result, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		for _, got := range []map[layout.Reason]evict.Amount{plan.Stayed, result.Stayed} {
			if got[status.ReasonAtRisk].Segments != 2 || got[status.ReasonInDoubt].Segments != 2 {
				t.Errorf("got the reasons %v", got)
			}
		}
		if w.notEvictable(status.ReasonAtRisk) != 2 || w.notEvictable(status.ReasonInDoubt) != 2 {
			t.Errorf("the status has the reasons %v", w.b.Status().NotEvictableBytes)
		}
		w.want("a-0", "uul")
		w.want("b-0", "uul")
		w.want("c-0", "rrl")
		full.Store(true)
		w.after(time.Minute)
		w.want("a-0", "uul")
		w.want("b-0", "rrl")
		full.Store(false)
		ended.Store(true)
		w.after(2 * evict.CheckInterval)
		w.want("a-0", "rrl")
	})
}

// A doubt must not fill a disk for which eviction by usage is turned off. Lifting the doubt does not
// turn that eviction on.
func TestDoubtWithoutDiskThreshold(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.fill("kept-0", 2)
		w.checkpoint(map[string]uint64{"a-0": 1000, "kept-0": 1000})
		var used atomic.Int64
		used.Store(85)
		w.opt.Retention = evict.Retention{DiskHigh: 100, DiskLow: 80, Risk: func(string) layout.Reason { return status.ReasonInDoubt }}
		w.opt.Retention.For = func(topic string) evict.Rule {
			if topic == "kept" {
				return evict.Rule{Tiered: true, Age: time.Duration(evict.Unlimited), Size: evict.Unlimited}
			}
			return evict.Rule{Tiered: true}
		}
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: used.Load() << 30, Total: 100 << 30}, nil }
		w.open()
		w.after(time.Minute)
		w.want("a-0", "uul")
		used.Store(95)
		w.after(time.Minute)
		w.want("a-0", "rrl")
		w.want("kept-0", "uul")
	})
}

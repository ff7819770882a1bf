package volume

import (
	"errors"
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

// A second eviction leaves a segment alone while the first is in flight, because the first may
// still be undone.
func TestEvictionAtWork(t *testing.T) { bubble(t, testEvictionAtWork) }

func testEvictionAtWork(t *testing.T) {
	w := newWorld(t, 3)
	w.do(w.upload("t-0", 0))
	evictions := 0
	w.step = func(point string) {
		if point != "evict:leave:done" {
			return
		}
		evictions++
		var refused *Refused
		if err := w.evict("t-0", 0); !errors.As(err, &refused) || refused.Reason != status.ReasonRemote {
			t.Errorf("the second eviction: %v", err)
		}
		if state := w.segment("t-0", 0).State; state != Evicting {
			t.Errorf("the segment is %v", state)
		}
	}
	w.do(w.evict("t-0", 0))
	if state := w.segment("t-0", 0).State; state != Remote || evictions != 1 {
		t.Errorf("the segment is %v, after %d evictions at work", state, evictions)
	}
}

//go:build system

package upload

import (
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
)

// A segment whose object a lifecycle rule has archived stays local, the status reports that, and
// later segments are evicted.
func TestArchivedObject(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.checkpoint(everything)
		w.open()
		w.after(time.Second)
		for _, key := range w.store.Keys() {
			if strings.HasSuffix(key, ".log") {
				w.store.Archive(key, true)
				break
			}
		}
		r, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		if r.Evicted.Segments != 2 || r.Stayed[status.ReasonArchived].Segments != 1 {
			t.Errorf("%+v", r)
		}
		w.want("a-0", "urrl")
		if s := w.b.Status(); w.notEvictable(status.ReasonArchived) != 1 {
			t.Errorf("the status says %v", s.NotEvictableBytes)
		}
	})
}

//go:build nightly

package upload

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// Without any reader, the replica that has the segments uploads them again, and the one that has
// evicted them switches to the new copies.
func TestHousekeepingSwitchesCopies(t *testing.T) {
	for name, fault := range map[string]func(w *world, log string){
		"missing": func(w *world, log string) {
			w.do(w.store.Delete(t.Context(), slices.DeleteFunc(w.store.Keys(), func(key string) bool {
				return !strings.HasPrefix(key, strings.TrimSuffix(log, "log"))
			})...))
		},
		"marked": (*world).markBad,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				evicted, local := evictedAndLocal(w)
				defer local.close()
				old := w.shared(".log")[0]
				fault(w, old)
				w.after(2*day + 3*time.Hour)
				evicted.want("a-0", "rrl")
				local.want("a-0", "uul")
				logs := w.shared(".log")
				if len(logs) != 2 || slices.Contains(logs, old) || len(w.shared(".ref")) != 4 || len(w.shared(".bad")) > 0 {
					t.Errorf("the store has %v", w.shared(""))
				}
				if a, b := evicted.partition("a-0").Segments()[0], local.partition("a-0").Segments()[0]; a.Record.UploadID != b.Record.UploadID {
					t.Errorf("%+v and %+v", a.Record, b.Record)
				}
				if h := evicted.b.Housekeeper.Result(); h.Missing != 0 {
					t.Errorf("%+v", h)
				}
			})
		})
	}
}

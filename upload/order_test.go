//go:build system

package upload

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// The durable steps and the store requests of an upload happen in order. The volume is owned and
// the intent is written before the first PUT of a segment, and the object is verified before the
// marker is committed.
func TestOrderOfAnUpload(t *testing.T) {
	for name, features := range map[string]objstore.Features{
		"the store checks":      {EnforcesChecksum: true, ConditionalPut: true},
		"the bytes are checked": {},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(w *world) {
				w.opt.Features = func() objstore.Features { return features }
				w.fill("a-0", 1)
				var mu sync.Mutex
				var order []string
				see := func(what string) {
					mu.Lock()
					defer mu.Unlock()
					order = append(order, what)
				}
				w.tier.Step = func(step string) {
					if _, ended := strings.CutSuffix(step, ":done"); ended {
						see(step)
					}
				}
				w.store.SetHook(func(_ context.Context, op, key string) error {
					isConcurrent := path.Base(key) == "manifest" // the search for removed files
					if op != "read" && !isConcurrent {
						see(op + " " + strings.TrimPrefix(path.Ext(key), "."))
					}
					return nil
				})
				w.openVolume()
				order = nil
				w.run()
				w.after(time.Minute)
				w.want("a-0", "ul")
				verified := func(ext string) []string {
					if features.EnforcesChecksum {
						return []string{"head " + ext}
					}
					return []string{"head " + ext, "get " + ext}
				}
				want := slices.Concat(
					[]string{"head ", "epoch:local:done", "put ", "head ", "sign:store:done", "put ", "epoch:store:done", "head ", "get ", "epoch:claimed:done"},
					[]string{"upload:fsync:done", "mint:registry:done", "mint:partition:done", "upload:intent:done"},
					[]string{"put side"}, verified("side"), []string{"put log"}, verified("log"),
					[]string{"upload:record:done", "upload:intent-gone:done"})
				mu.Lock()
				defer mu.Unlock()
				if !slices.Equal(order, want) {
					t.Errorf("order\n%q, want\n%q", order, want)
				}
			})
		})
	}
}

//go:build system

package attachdir

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// All directories of a plan download their index files within one budget.
func TestIndexFilesStayWithinTheBudget(t *testing.T) {
	const indexSize, fitting = 100 << 10, 4
	for _, mode := range []string{"referenced", "encrypted copies"} {
		synctest.Test(t, func(t *testing.T) {
			src := (&broker{store: sim.New(sim.Options{}), name: "src", cluster: "old", node: 1}).format(t)
			src.writeLog("old-0", fixedLog(), 3*perFile, 0)
			indexes, err := filepath.Glob(src.dir + "/old-0/*.timeindex")
			must(t, err)
			for _, name := range indexes {
				must(t, os.Truncate(name, indexSize))
			}
			src.start().publish()
			plan, _ := src.plan("old", oldTopicID, "fresh", time.Time{})
			for i := range 7 {
				plan.Topics = append(plan.Topics, plan.Topics[0])
				plan.Topics[i+1].Name = fmt.Sprint("other", i)
			}
			b := &broker{store: src.store, name: "a", cluster: "fresh", node: 1}
			if mode != "referenced" {
				b.store, b.from, b.ring = sim.New(sim.Options{}), src.store, newRing(t)
			}
			b.format(t).start().v.Seeder.Indexes = seed.NewIndexBudget(fitting*indexSize + indexSize/2)

			var mu sync.Mutex
			var running, most int
			count := func(by int) {
				mu.Lock()
				defer mu.Unlock()
				running += by
				most = max(most, running)
			}
			src.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "get" && strings.HasSuffix(key, bucket.SidecarSuffix) {
					count(1)
					time.Sleep(time.Second)
					count(-1)
				}
				return nil
			})
			b.prepare(plan)
			if most < 2 || most > fitting {
				t.Errorf("%s: %d downloads at a time, and %d fit", mode, most, fitting)
			}
		})
	}
}

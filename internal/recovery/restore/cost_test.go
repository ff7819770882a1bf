//go:build system

package restore

import (
	"context"
	"maps"
	"path"
	"runtime"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A segment costs one GET with manifests, and an additional HEAD without them. The number of other
// requests does not depend on the number of segments.
func TestCost(t *testing.T) {
	for _, manifests := range []bool{true, false} {
		var others []int
		for _, each := range []int{2, 10} {
			b := uploaded(t, 2, each, manifests)
			var mu sync.Mutex
			got, rest := map[string]int{}, 0
			b.SetHook(func(_ context.Context, op, key string) error {
				mu.Lock()
				defer mu.Unlock()
				switch suffix := path.Ext(key); {
				case op == "read": // of a response body
				case suffix == bucket.LogSuffix, suffix == bucket.SidecarSuffix:
					got[op+" "+suffix]++
				default:
					rest++
				}
				return nil
			})
			mustRunAlone(t, options(open(t, t.TempDir()), b))
			want := map[string]int{"get .side": 2 * each}
			if !manifests {
				// Each partition's topic id takes a HEAD, and its open transactions take up to four
				// segments, because this bucket has no producer snapshots.
				replayed := 2 * min(each, 4)
				want = map[string]int{"get .side": 2*each + replayed, "head .log": 2*each + 2, "get .log": replayed}
			}
			if !maps.Equal(got, want) {
				t.Errorf("manifests %v: got %v, want %v", manifests, got, want)
			}
			others = append(others, rest)
		}
		if others[0] != others[1] {
			t.Errorf("manifests %v: the other requests grow: %v", manifests, others)
		}
	}
}

// The memory that a restore uses between planning and seeding grows with the number of segments,
// and not with the number of volumes that share them. Each additional volume costs one request per
// partition.
func TestCostOfAGroup(t *testing.T) {
	const partitions, each = 4, 150
	measure := func(volumes int) (bytes int64, gets int) {
		b := shared(t, volumes, partitions, each)
		o := options(open(t, t.TempDir()), b)
		o.SharePrefix = catalogtest.Prefix
		before := liveHeap()
		o.Begin = func([]string) { bytes, gets = liveHeap()-before, b.Count("get") }
		mustRunAlone(t, o)
		return bytes, gets
	}
	few, _ := measure(2)
	many, gets := measure(12)
	if many > few*3/2 || gets > 12*(partitions+4)+partitions {
		t.Errorf("12 volumes take %d bytes and %d GETs; 2 volumes take %d bytes", many, gets, few)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the first collection only ages the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

package restore

import (
	"context"
	"fmt"
	"maps"
	"path"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
)

// uploaded is a bucket with partitions of so many segments each, as this version uploads them where it shares nothing.
func uploaded(t testing.TB, partitions, each int, manifests bool) *catalogtest.Bucket {
	b := catalogtest.New(t)
	b.Payload, b.Side, b.About = 10, true, map[string]string{layout.TopicIDKey: topicID, layout.LeaderEpochKey: "0:0"}
	b.Claim(time.Hour)
	for n := range partitions {
		inc := marker.NewIncarnation()
		for i := range each {
			b.Segment(fmt.Sprint("a-", n), inc, uint64(i*catalogtest.PerSegment), catalogtest.First)
		}
	}
	if manifests {
		b.Describe(nil)
	}
	return b
}

// With manifests a segment costs one GET and no HEAD, without them a HEAD as well. No other request comes more often for more segments.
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
				case op == "read": // of an answer
				case suffix == source.LogSuffix, suffix == source.SideSuffix:
					got[op+" "+suffix]++
				default:
					rest++
				}
				return nil
			})
			mustRun(t, options(open(t, t.TempDir()), b))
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

// What a restore keeps in memory between planning and planting grows with the segments, and not with
// the volumes that share them. More volumes cost one request for each of their partitions.
func TestCostOfAGroup(t *testing.T) {
	const partitions, each = 4, 150
	measure := func(volumes int) (bytes int64, gets int) {
		b := shared(t, volumes, partitions, each)
		o := options(open(t, t.TempDir()), b)
		o.SharePrefix = catalogtest.Prefix
		before := liveHeap()
		o.Begin = func([]string) { bytes, gets = liveHeap()-before, b.Count("get") }
		mustRun(t, o)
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
	runtime.GC() // the first one only moves what is pooled
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

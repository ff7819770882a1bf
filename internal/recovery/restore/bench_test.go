package restore

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// BenchmarkRestore restores TIERFS_SEGMENTS segments (1,000 by default) in 100 partitions from a
// store with 10 ms of latency.
func BenchmarkRestore(b *testing.B) {
	const partitions = 100
	segments, _ := strconv.Atoi(os.Getenv("TIERFS_SEGMENTS"))
	each := max(segments, 1000) / partitions
	b.Run("with manifests", func(b *testing.B) { benchRestore(b, uploaded(b, partitions, each, true)) })
	b.Run("without manifests", func(b *testing.B) { benchRestore(b, uploaded(b, partitions, each, false)) })
	b.Run("shared by 3", func(b *testing.B) { benchRestore(b, shared(b, 3, partitions, each)) })
}

// shared returns a bucket in which several volumes have the same partitions. All but the last
// volume are running.
func shared(t testing.TB, volumes, partitions, each int) *catalogtest.Bucket {
	b := catalogtest.New(t)
	bounds := make([]uint64, each+1)
	for i := range bounds {
		bounds[i] = uint64(i)
	}
	for node := range volumes {
		name, heartbeat := fmt.Sprint("w", node), time.Minute
		if node == volumes-1 {
			name, heartbeat = catalogtest.Volume, time.Hour
		}
		r := b.Replica(name, node, heartbeat)
		for n := range partitions {
			r.Log(fmt.Sprint("a-", n)).Upload(bounds...).Snapshot = catalogtest.EmptySnapshot()
		}
		r.PutManifests()
	}
	return b
}

func benchRestore(b *testing.B, store *catalogtest.Bucket) {
	for b.Loop() {
		before := requests(store.Store)
		o := options(open(b, b.TempDir()), store)
		o.Store, o.SharePrefix, o.Explicit, o.TakeOver = bucket.Plain(sim.WithFaults(store, sim.Faults{Latency: 10 * time.Millisecond})), catalogtest.Prefix, true, true
		if _, err := Run(b.Context(), o); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(requests(store.Store)-before), "requests/op")
	}
}

func requests(s *sim.Store) (n int) {
	for _, op := range []string{"put", "get", "head", "delete", "list"} {
		n += s.Count(op)
	}
	return n
}

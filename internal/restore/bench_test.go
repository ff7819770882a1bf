package restore

import (
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/objstore/sim"
)

// BenchmarkRestore restores TIERFS_SEGMENTS segments (1,000 by default) in 100 partitions from a store that answers after 10 ms.
func BenchmarkRestore(b *testing.B) {
	b.Run("with manifests", func(b *testing.B) { benchRestore(b, true) })
	b.Run("without manifests", func(b *testing.B) { benchRestore(b, false) })
}

func benchRestore(b *testing.B, manifests bool) {
	segments, _ := strconv.Atoi(os.Getenv("TIERFS_SEGMENTS"))
	const partitions = 100
	store := uploaded(b, partitions, max(segments, 1000)/partitions, manifests)
	for b.Loop() {
		root, err := unix.Open(b.TempDir(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			b.Fatal(err)
		}
		before := requests(store.Store)
		o := options(root, store)
		o.Store, o.Typed, o.TakeOver = sim.Behind(store, sim.Weather{Latency: 10 * time.Millisecond}), true, true
		if _, err := Run(b.Context(), o); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(requests(store.Store)-before), "requests/op")
		if err := unix.Close(root); err != nil {
			b.Fatal(err)
		}
	}
}

func requests(s *sim.Store) (n int) {
	for _, op := range []string{"put", "get", "head", "delete", "list"} {
		n += s.Count(op)
	}
	return n
}

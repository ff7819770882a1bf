package process

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// minGarbage is how many bytes of garbage may always accumulate before Go's collector runs.
	// With gcPercent alone, a small heap is collected after every few MiB. The minimum reduces the
	// daemon's CPU time for the file system calls of a Kafka startup with 500 partitions from 1.87
	// to 1.45 s, and costs 14 MiB of RSS.
	minGarbage = 16 << 20

	// GCTuneInterval is the time between two checks of the heap's size.
	GCTuneInterval = 2 * time.Second
)

// collectorPercent returns the percentage for debug.SetGCPercent for a live heap of inUse bytes.
func collectorPercent(inUse uint64) uint64 {
	return max(gcPercent, minGarbage*100/max(inUse, 1<<20))
}

// TuneCollector adapts the garbage collector's percentage to the size of the heap until ctx ends.
// While memory is scarce, the percentage is gcPercent. It does nothing if GOGC is set.
func TuneCollector(ctx context.Context, tick <-chan time.Time, scarce func() bool) {
	if os.Getenv("GOGC") != "" {
		return
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		now := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gogc:percent"}}
		metrics.Read(now)
		want := collectorPercent(now[0].Value.Uint64())
		is := now[1].Value.Uint64()
		if scarce() {
			want = gcPercent
		}
		if want > is+is/8 || want < is-is/8 { // each change stops the world briefly
			debug.SetGCPercent(int(want))
		}
	}
}

// gcPercent is the default of GOGC. It is low because each cold read needs a buffer of up to 1 MiB,
// and memory that tierfs uses is unavailable to the broker's page cache.
const gcPercent = 25

package daemon

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// leastGarbage is how many bytes of garbage may always accumulate before Go's collector runs.
	// With gcPercent alone, a small heap is collected after every few MiB. The minimum cuts the
	// daemon's CPU time for the file system calls of a Kafka startup with 500 partitions from 1.87
	// to 1.45 s, and costs 14 MiB of RSS. See docs/benchmarks.md.
	leastGarbage = 16 << 20

	// garbagePause is how often the heap's size is looked at.
	garbagePause = 2 * time.Second
)

// collectorPercent returns the percentage for debug.SetGCPercent while so many bytes of the heap are in use.
func collectorPercent(inUse uint64) uint64 {
	return max(gcPercent, leastGarbage*100/max(inUse, 1<<20))
}

// tuneCollector keeps the collector's percentage to the size of the heap until ctx ends, unless GOGC sets it.
// While memory is scarce, the percentage is gcPercent.
func tuneCollector(ctx context.Context, tick <-chan time.Time, scarce func() bool) {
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
		want, is := collectorPercent(now[0].Value.Uint64()), now[1].Value.Uint64()
		if scarce() {
			want = gcPercent
		}
		if want > is+is/8 || want < is-is/8 { // each change stops all threads for a moment
			debug.SetGCPercent(int(want))
		}
	}
}

package fs

import (
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	// A burst is measured by how far it is ahead of moderateRate, which is in bytes per second.
	moderateRate                = 96 << 20
	smallestBurst, largestBurst = 30 * time.Millisecond, time.Second

	// pausePerMiB is about three times the CPU time that a MiB takes.
	pausePerMiB = 3 * time.Millisecond
	// An fsync of the same file waits for a pause, and a shorter one is not worth a timer.
	minPause, maxPause = time.Millisecond, 4 * time.Millisecond
)

// bursts spreads the CPU time of write-back. The kernel collects dirty pages for seconds, and then
// sends about 100 MiB at once. Copying them at full speed takes the cores of a small broker for a
// tenth of a second, which shows in the producers' p99.
//
// A WRITE therefore yields the CPU. In addition, the kernel's flusher is paused between two files, where
// it waits for a SETATTR. Delaying the WRITEs themselves would take memory, or block the requests
// behind them. Heavy write-back is left alone, because the broker would reach the dirty page limit.
type bursts struct {
	mu      sync.Mutex
	drained time.Time     // when the WRITEs so far would be done at moderateRate
	owed    time.Duration // the next pause
}

// wrote records a WRITE of n bytes, and reports whether it belongs to a burst that is spread.
func (b *bursts) wrote(n uint32) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	ahead := max(time.Until(b.drained), 0) + time.Duration(n)*time.Second/moderateRate
	b.drained = time.Now().Add(min(ahead, 2*largestBurst))
	if ahead < smallestBurst || ahead > largestBurst {
		b.owed = 0
		return false
	}

	b.owed = min(b.owed+time.Duration(n)*pausePerMiB>>20, maxPause)
	return true
}

// takePause returns how long the flusher should pause now.
func (b *bursts) takePause() (pause time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.owed >= minPause {
		pause, b.owed = b.owed, 0
	}
	return pause
}

// pauseFlusher is called for each SETATTR, and delays those of the flusher. The pause lapses if another
// thread comes first, because its fsync has probably caused the WRITEs.
func (b *bursts) pauseFlusher(thread uint32) {
	if pause := b.takePause(); pause > 0 && mayBeFlusher(thread) {
		time.Sleep(pause)
	}
}

// mayBeFlusher reports whether a thread is a worker of the kernel. Outside the daemon's PID namespace,
// which the broker normally shares, all threads have the id 0.
func mayBeFlusher(thread uint32) bool {
	return thread == 0 || strings.HasPrefix(linux.ThreadName(thread), "kworker/")
}

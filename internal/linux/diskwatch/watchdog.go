// Package diskwatch finds a disk that has stalled. It times a small write of its own, so it needs
// no load, and no help from the code that the disk blocks.
//
// A disk has stalled if that write has not returned for 15 seconds, and the disk has completed no
// other write either. A saturated disk can delay one write for longer, but it completes others
// meanwhile.
package diskwatch

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
)

const (
	probeInterval = 5 * time.Second
	// stallChecks times checkInterval is the time without progress that makes a stall. The time is
	// split into checks, so that a process that was suspended for that long does not blame the disk.
	stallChecks   = 15
	checkInterval = time.Second
)

// Disk is what a [Watchdog] needs of a disk.
type Disk interface {
	// Probe returns when the disk has completed or refused a write.
	Probe()
	// Writes counts the completed writes of all processes. It is constant if they are unknown. It must
	// not wait for the disk.
	Writes() uint64
}

// A Watchdog watches one disk. The zero value is ready to use, and its methods are safe for
// concurrent use.
type Watchdog struct {
	since  atomic.Pointer[time.Time] // nil unless the disk has stalled
	checks atomic.Uint64             // that have found a stall
}

// StalledSince returns when the disk stopped making progress, or the zero time if it has not
// stalled.
func (w *Watchdog) StalledSince() time.Time {
	since := w.since.Load()
	if since == nil {
		return time.Time{}
	}
	return *since
}

// Stalled reports whether the disk is stalled at the moment.
func (w *Watchdog) Stalled() bool { return w.since.Load() != nil }

// TimeStalled returns roughly for how long [Watchdog.Stalled] has been true in total.
func (w *Watchdog) TimeStalled() time.Duration { return time.Duration(w.checks.Load()) * checkInterval }

// Run probes the disk until ctx ends and the last probe has returned.
func (w *Watchdog) Run(ctx context.Context, disk Disk, log *slog.Logger) {
	for delay := time.Duration(0); clock.Sleep(ctx, delay); delay = probeInterval {
		w.probe(disk)

		// The log may be on the same disk, so a stall is logged only after its end.
		since := w.since.Swap(nil)
		if since != nil {
			log.Warn("the disk had stalled, and responds again", "for", time.Since(*since).Round(time.Second))
		}
	}
}

// probe sends one probe, and watches the disk's progress until the probe returns.
func (w *Watchdog) probe(disk Disk) {
	writes, progressed := disk.Writes(), time.Now()
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		disk.Probe()
	}()

	for idleChecks := 1; ; idleChecks++ {
		select {
		case <-returned:
			return
		case <-time.After(checkInterval):
		}

		switch now := disk.Writes(); {
		case now != writes:
			writes, progressed, idleChecks = now, time.Now(), 0
			w.since.Store(nil)
		case idleChecks >= stallChecks:
			w.checks.Add(1)
			w.since.Store(new(progressed))
		}
	}
}

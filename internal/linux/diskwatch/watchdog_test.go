package diskwatch

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// blockedDisk completes no probe until resumed is closed.
type blockedDisk struct {
	resumed chan struct{}
	writes  atomic.Uint64
}

func (d *blockedDisk) Probe()         { <-d.resumed }
func (d *blockedDisk) Writes() uint64 { return d.writes.Load() }

func TestOnlyADiskWithoutProgressStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &blockedDisk{resumed: make(chan struct{})}
		var w Watchdog
		var running sync.WaitGroup
		running.Go(func() { w.Run(t.Context(), disk, slog.New(slog.DiscardHandler)) })
		t.Cleanup(running.Wait)

		time.Sleep(checkInterval / 2)
		for range 20 {
			time.Sleep(14 * time.Second)
			disk.writes.Add(1)
		}
		if w.TimeStalled() != 0 {
			t.Error("a disk that completes other writes has stalled")
		}

		lastWrite := time.Now()
		time.Sleep(16 * time.Second)
		if late := w.StalledSince().Sub(lastWrite); late.Abs() > checkInterval || w.TimeStalled() == 0 {
			t.Errorf("stalled since %v", w.StalledSince())
		}

		close(disk.resumed)
		synctest.Wait()
		if w.Stalled() {
			t.Error("the stall has not ended")
		}
	})
}

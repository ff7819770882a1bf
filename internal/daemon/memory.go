package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sync"

	"github.com/tierfs/tierfs/fs"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
	"github.com/tierfs/tierfs/metrics/status"
)

// A cgroup may limit the combined memory of the broker and tierfs. The mount's dirty pages count
// against that limit until this process has written them to the backing files, and doing so needs
// memory too. If dirty pages used up the limit, the kernel and the daemon would deadlock.
const (
	// minMemory is the lowest memory limit, in bytes, under which tierfs mounts. Three writers that
	// outpaced the disk still reached full speed with half of it.
	minMemory = 96 << 20
	// Dirty pages may use 1/dirtyMemoryDivisor of the memory that processes leave free. The WRITE
	// requests that deliver them need the same amount again, and the rest is for the page cache of
	// the backing files. With a half instead of a quarter, writers were half as fast.
	dirtyMemoryDivisor = 4

	// Below a limit of ampleMemory bytes, the sizes that the chunk cache chooses at startup depend on the
	// limit.
	ampleMemory = 512 << 20
)

// limited returns the smaller of most and share. A share of 0 means that there is no limit.
func limited(most, share int64) int64 {
	if share == 0 {
		return most
	}
	return min(most, share)
}

// memoryLimit tracks the memory limit of this process.
type memoryLimit struct {
	atStart int64 // in bytes, or 0 without a limit; sizes the cache's buffers
	watcher *cgroup.Watcher
	changed chan struct{} // notifies the FUSE server of a new limit
	log     *slog.Logger
}

// findMemoryLimit finds the memory limit of this process, and fails if that is too low for a new
// mount.
func findMemoryLimit(takeover bool, log *slog.Logger) (*memoryLimit, error) {
	watcher, err := cgroup.NewWatcher()
	if err != nil {
		log.Warn("cannot read the memory limit of this process; with a low limit, writes may hang", "err", err)
	}
	limit := watcher.Limit()
	if limit.Bytes > 0 && limit.Bytes < minMemory && !takeover {
		return nil, fmt.Errorf("the memory limit of %s in %s is too low: tierfs needs %s, plus "+
			"the broker's memory if the broker shares the limit; raise the limit",
			human.Size(limit.Bytes), limit.File, human.Size(minMemory))
	}
	limitHeap(limit.Bytes)
	return &memoryLimit{atStart: limit.Bytes, watcher: watcher, changed: make(chan struct{}, 1), log: log}, nil
}

// isLow reports whether memory is scarce under the current limit.
func (m *memoryLimit) isLow() bool { return settings.IsLowMemory(m.watcher.Limit().Bytes) }

// follow adapts the cap on dirty pages and the heap to each new limit until ctx ends.
func (m *memoryLimit) follow(ctx context.Context) {
	m.watcher.Run(ctx, func(limit cgroup.MemoryLimit) {
		select {
		case m.changed <- struct{}{}:
		default: // the server has not handled the previous change yet
		}
		limitHeap(limit.Bytes)
		m.log.Info("the memory limit has changed", "bytes", limit.Bytes, "file", limit.File)
	})
}

// limitHeap allows Go's heap half of a memory limit, unless GOMEMLIMIT is set. 0 means no limit.
func limitHeap(limit int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limited(math.MaxInt64, limit/2))
	}
}

// memoryNeeds returns [status.Host.MemoryNeeds] for a daemon that started under the limit atStart and
// runs under the limit now. fixedDirty is the cap on dirty bytes if the kernel cannot lower it.
func memoryNeeds(atStart, now, fixedDirty int64) string {
	switch {
	case now == 0:
		return ""
	case now < minMemory:
		return status.NeedsMemory
	case tooMuchDirty(fixedDirty, now):
		return status.NeedsRemount
	case now < limited(ampleMemory, atStart):
		return status.NeedsTakeover
	}
	return ""
}

// tooMuchDirty reports whether a fixed cap on dirty bytes is too high for a memory limit, of which
// programs may take half.
func tooMuchDirty(dirty, limit int64) bool { return limit > 0 && dirty > limit/dirtyMemoryDivisor/2 }

// memoryForDirty returns a function that gives the number of bytes of memory that are currently
// available for dirty pages.
func memoryForDirty(limits *cgroup.Watcher, log *slog.Logger) func() int64 {
	var warn sync.Once
	return func() int64 {
		limit := limits.Limit()
		if limit.Bytes == 0 {
			return math.MaxInt64
		}
		left, err := limit.ForCache()
		if err != nil {
			warn.Do(func() { log.Warn("cannot read how much memory is available; appends are slower", "err", err) })
			return 0
		}
		if settings.IsLowMemory(limit.Bytes) {
			left /= 2 // pages of pending remote reads count as free, but cannot be reclaimed
		}
		return left / dirtyMemoryDivisor
	}
}

// hostStatus returns the limits that the host imposes on this daemon.
func (d *daemon) hostStatus() status.Host {
	limit := d.memory.watcher.Limit()
	var fixedDirty int64
	if d.writes.mode == writeback && limit.Bytes > 0 && !fs.HasDirtyLimit() {
		fixedDirty = d.maxDirty
	}
	clocks := d.volume.Clock.Status()
	return status.Host{
		ClockSkewSeconds: clocks.Skew.Seconds(), ClockStepSeconds: clocks.Step.Seconds(),
		SysReadOnly: d.sysWasReadOnly || preflight.SysReadOnly(),
		MemoryLimit: limit.Bytes, MemoryLimitFile: limit.File,
		MemoryNeeds: memoryNeeds(d.memory.atStart, limit.Bytes, fixedDirty),
	}
}

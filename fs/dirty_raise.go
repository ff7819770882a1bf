package fs

import (
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume"
)

// Each time that the dirty pages near their limit, the kernel sends a WRITE and a SETATTR for every
// segment and index that has some. With many partitions, these requests are small and cost most of
// the daemon's CPU time, so the limit rises with the number of active partitions. With few, a higher
// limit would only make a small fsync wait behind more data.
const (
	dirtyPerPartition = 1 << 20
	// A partition is active for activeTime after a WRITE. The kernel normally writes a page back
	// after half a minute.
	activeTime = 2 * time.Minute
	// The limit falls by 1/fallDivisor a second, because the kernel blocks all writers while the
	// dirty pages exceed it.
	fallDivisor = 16
	// A raised limit takes 1/machineDivisor of what other devices leave of the machine's limit. The
	// backing files need as much again, and the kernel refuses minimums whose sum is too large.
	machineDivisor = 4
)

// writeActivity records the write-back of a mount. Its methods may be called in parallel.
type writeActivity struct {
	writer  atomic.Uint32 // the last thread that has opened a file for writing
	written atomic.Int64  // bytes since the last adjustment of the limit

	mu        sync.Mutex
	lastWrite map[linux.Handle]time.Time // guarded by mu; by partition directory
}

// wrote records a completed WRITE of n bytes from the write-back cache.
func (a *writeActivity) wrote(file *volume.File, n uint32) {
	a.written.Add(int64(n))
	if dir, ok := volume.PartitionDir(file); ok {
		a.markActive(dir)
	}
}

func (a *writeActivity) markActive(dir linux.Handle) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lastWrite == nil {
		a.lastWrite = map[linux.Handle]time.Time{}
	}
	a.lastWrite[dir] = time.Now()
}

// partitions returns the number of active partitions, and forgets the others.
func (a *writeActivity) partitions() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	oldest := time.Now().Add(-activeTime)
	maps.DeleteFunc(a.lastWrite, func(_ linux.Handle, last time.Time) bool { return last.Before(oldest) })
	return int64(len(a.lastWrite))
}

// raisedLimit decides the limit on dirty pages and the size of their reserve. It reads no clock and
// does no I/O. All values are in bytes.
type raisedLimit struct {
	base  int64 // the limit for few partitions
	limit int64
	// dirty is an upper bound of the mount's dirty pages, whose number the kernel does not publish.
	// It is at least limit.
	dirty int64
}

// drained lowers the bound of the dirty pages. limit must have applied while written bytes were
// written back, and machineDirty is the size of all dirty pages on the machine afterwards.
//
// The kernel accepts no writes above the limit. If that falls from 512 to 128 MiB, the mount therefore
// has at most 412 MiB after the next 100 MiB of WRITEs. machineDirty ends the wait on an idle mount.
func (r *raisedLimit) drained(written, machineDirty int64) {
	r.dirty = max(min(r.dirty-written, machineDirty), r.limit)
}

// approach moves the limit towards a target. cover is [reserve.Reserve.Cover].
func (r *raisedLimit) approach(target int64, cover func(dirty int64) int64) {
	limit := max(target, r.limit-r.limit/fallDivisor, r.base)
	covered := cover(max(limit, r.dirty))

	r.limit = max(min(limit, covered), r.base)
	r.dirty = max(r.dirty, r.limit)
}

// ceilingPoll is how often the highest limit that the memory allows is measured.
const ceilingPoll = 10 * time.Second

// limitRaiser connects a raisedLimit to the mount, the machine and the disk.
type limitRaiser struct {
	raisedLimit
	volume   *volume.Volume
	activity *writeActivity
	highest  func(writer uint32) int64 // Options.MaxRaisedDirty

	ceiling  int64 // the highest limit that the memory allows
	measured time.Time
}

func newLimitRaiser(v *volume.Volume, activity *writeActivity, base int64, highest func(uint32) int64) limitRaiser {
	return limitRaiser{
		raisedLimit: raisedLimit{base: base, limit: base, dirty: base},
		volume:      v, activity: activity, highest: highest,
	}
}

func (r *limitRaiser) isEnabled() bool { return r.base > 0 && r.highest != nil }

// inherit continues with the limit and the reserve of the previous daemon.
func (r *limitRaiser) inherit(device string) {
	if !r.isEnabled() {
		return
	}
	r.dirty = max(r.volume.Disk.Reserve.Inherit(), r.base)

	// A small excess is only the drift of a limit that was not raised.
	previous, err := readNumber(linux.BDIFile(device, "max_bytes"))
	if err == nil && previous > r.base+r.base/fallDivisor {
		r.limit = min(previous, r.dirty)
	}
}

// next returns the next limit, whose reserve is allocated. applied says whether the kernel has
// accepted the previous limit.
func (r *limitRaiser) next(device string, applied bool) int64 {
	written := r.activity.written.Swap(0)
	target := r.activity.partitions() * dirtyPerPartition
	staysAtBase := target <= r.base && r.dirty == r.base
	if staysAtBase || !r.isEnabled() {
		return r.base
	}

	machine, ok := readMachineDirty("/proc/vmstat")
	if ok && applied {
		r.drained(written, machine.dirty)
	}
	if time.Since(r.measured) >= ceilingPoll {
		share := (machine.limit - minimumsBesides(device)) / machineDivisor
		r.ceiling = min(share, r.highest(r.activity.writer.Load()))
		r.measured = time.Now()
	}

	reserve := r.volume.Disk.Reserve
	r.approach(min(target, r.ceiling, reserve.Affordable()), reserve.Cover)
	return r.limit
}

// machineDirty has the bytes of all dirty pages on the machine, including those under write-back, and
// the limit that vm.dirty_bytes or vm.dirty_ratio puts on them.
type machineDirty struct{ dirty, limit int64 }

func readMachineDirty(vmstat string) (m machineDirty, ok bool) {
	text, err := os.ReadFile(vmstat)
	if err != nil {
		return m, false
	}

	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		pages, _ := strconv.ParseInt(value, 10, 64) // the kernel writes numbers
		switch name {
		case "nr_dirty", "nr_writeback", "nr_writeback_temp":
			m.dirty += pages * int64(os.Getpagesize())
		case "nr_dirty_threshold":
			m.limit = pages * int64(os.Getpagesize())
		}
	}
	return m, m.limit > 0
}

// minimumsBesides returns the bytes of dirty pages that the kernel guarantees to other devices.
func minimumsBesides(device string) (sum int64) {
	files, _ := filepath.Glob(linux.BDIFile("*", "min_bytes")) // the pattern is valid
	for _, file := range files {
		if file != linux.BDIFile(device, "min_bytes") {
			bytes, _ := readNumber(file) // the device may be gone
			sum += bytes
		}
	}
	return sum
}

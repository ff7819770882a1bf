package coldread

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/linux"
)

// workers limits how many workers of an io_uring wait for the store.
//
// The kernel gives each thread with a ring a few workers for its file reads and writes. If reads of
// evicted data occupy all of them, the thread's writes wait too, and so do the producers. One
// worker is therefore kept free while the store is slow. A read that would occupy that worker
// starts its download and fails. The server then sends an empty response, and the consumer retries.
//
// The thread itself requests the data, and a worker then waits for it. The first measure is
// therefore the number of segments for which a thread or its workers wait. However, several workers
// may wait for the same data without tierfs getting a request, so the workers are also counted
// while a read waits for a long time.
//
// A worker's name contains the ID that its thread has in the initial PID namespace. If tierfs runs
// in another namespace, it distinguishes threads and workers only by their segments.
type workers struct {
	mu    sync.Mutex
	rings map[uint32]*ring // by thread; guarded by mu, a leaf lock
}

// ring is the state of a thread with an io_uring whose workers are waiting, or have recently waited
// for a long time. All fields are guarded by workers.mu.
type ring struct {
	segments map[*Segment]int // waiting reads by segment, including read-ahead
	readers  map[uint32]int   // waiting reads by worker
	slow     time.Time        // when a read last exceeded slowResponse; zero if never
	blocked  int              // waiting workers at the last count, minus those freed since
	counted  time.Time        // the time of the last count; zero if never
	recount  time.Time        // when the next count is due
	counting bool
}

const (
	// ringWorker is the prefix of a worker's name. The ID of the ring's thread follows.
	ringWorker = "iou-wrk-"
	// slowResponse is how long a read waits before the store counts as slow.
	slowResponse = 100 * time.Millisecond
	// minCountInterval is the minimum time between two counts of workers. If a count is expensive,
	// the interval grows, so that counting uses at most a twentieth of one CPU.
	minCountInterval = 20 * time.Millisecond
	// slowFor is how long the store counts as slow after such a read.
	slowFor = 10 * time.Second
)

// errNoWorker ends a read that occupied the last worker of a ring.
var errNoWorker = fmt.Errorf("%w while other requests need the waiting worker thread", ErrUnavailable)

// ringOf returns the thread that owns the ring of worker tid, or tid itself if it is not a worker.
func ringOf(tid uint32) uint32 {
	if number, ok := strings.CutPrefix(linux.ThreadName(tid), ringWorker); ok {
		if owner, err := strconv.ParseUint(number, 10, 32); err == nil {
			return uint32(owner)
		}
	}
	return tid
}

// wait records that thread tid waits for a read of a segment until done is called. owner is the
// thread that owns the ring, and maxWaiting is how many of the ring's workers may wait for a long
// time. If that many are already waiting, limit is the timeout for this read. Otherwise it is 0.
func (w *workers) wait(owner, tid uint32, segment *Segment, maxWaiting int, now time.Time) (limit time.Duration, done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.rings[owner]
	if r == nil {
		w.forgetIdle(now)
		r = &ring{segments: map[*Segment]int{}, readers: map[uint32]int{}}
		w.rings[owner] = r
	}
	if r.segments[segment] == 0 && r.isFull(segment, maxWaiting, now) {
		limit = slowResponse
		if r.isSlow(now) {
			limit = minWait
		}
	}
	r.segments[segment]++
	if tid != owner {
		r.readers[tid]++
	}
	return limit, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		countDown(r.segments, segment)
		countDown(r.readers, tid)
	}
}

func countDown[K comparable](counts map[K]int, key K) {
	counts[key]--
	if counts[key] <= 0 {
		delete(counts, key)
	}
}

// isFull reports whether a read of a segment would occupy the last worker. A poll may need several
// reads in a row, and the last count then includes the poll's own worker.
func (r *ring) isFull(segment *Segment, maxWaiting int, now time.Time) bool {
	others := r.blocked
	if now.UnixNano()-segment.served.Load() < int64(slowResponse) {
		others--
	}
	recentlyFull := others >= maxWaiting && now.Sub(r.counted) < 2*slowResponse
	return len(r.segments) >= maxWaiting || recentlyFull
}

func (r *ring) isSlow(now time.Time) bool { return now.Sub(r.slow) < slowFor }

// mustYield reports whether a read that has waited for slowResponse must end, because more than
// maxWaiting workers of its ring are waiting.
func (w *workers) mustYield(owner uint32, maxWaiting int, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.rings[owner]
	if r == nil {
		return false
	}
	r.slow = now
	if !r.counting && !now.Before(r.recount) {
		r.counting = true
		readers := maps.Clone(r.readers)
		w.mu.Unlock()
		var blocked int
		cost := cpuTime(func() { blocked = blockedWorkers(owner, readers) })
		interval := max(minCountInterval, 20*cost)
		w.mu.Lock()
		r.counting, r.blocked, r.counted, r.recount = false, blocked, now, now.Add(interval)
	}
	if r.blocked <= maxWaiting {
		return false
	}
	r.blocked--
	return true
}

// cpuTime returns the CPU time that do consumes. On a busy machine, that is much less than the
// elapsed time.
func cpuTime(do func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	used := func() time.Duration {
		var u unix.Rusage
		_ = unix.Getrusage(unix.RUSAGE_THREAD, &u) // cannot fail
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	do()
	return used() - before
}

// blockedWorkers counts the workers of a thread's ring that are waiting for file data. These are
// the workers with a known read, and those in uninterruptible sleep, which wait for another
// thread's read.
func blockedWorkers(owner uint32, readers map[uint32]int) (blocked int) {
	tasks := fmt.Sprintf("/proc/%d/task", owner)
	threads, err := os.ReadDir(tasks)
	if err != nil {
		return 0 // the broker has exited
	}
	waiting := fmt.Sprintf("(%s%d) D", ringWorker, owner)
	for _, thread := range threads {
		tid, _ := strconv.ParseUint(thread.Name(), 10, 32)
		if readers[uint32(tid)] > 0 {
			blocked++
			continue
		}
		stat, err := os.ReadFile(filepath.Join(tasks, thread.Name(), "stat"))
		if err == nil && strings.Contains(string(stat), waiting) {
			blocked++
		}
	}
	return blocked
}

// forgetIdle removes the rings that have no waiting reads and are not slow. The caller holds mu.
func (w *workers) forgetIdle(now time.Time) {
	if w.rings == nil {
		w.rings = map[uint32]*ring{}
	}
	maps.DeleteFunc(w.rings, func(_ uint32, r *ring) bool { return len(r.segments) == 0 && !r.isSlow(now) })
}

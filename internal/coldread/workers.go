package coldread

import (
	"context"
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
)

// workers limits how many workers of an io_uring wait for the store.
//
// The kernel gives each thread with a ring a few workers for its reads and writes of files. When evicted data keep all of them, what the thread
// writes waits as well, and with it the producers. So one worker is left to others while the store is slow. A read that finds only that one has
// its bytes fetched, and fails: the server answers the consumer with nothing, and the consumer comes again.
//
// The thread itself asks for the bytes, and then a worker waits for them. So what counts first are the segments for which a thread or one of its
// workers waits. Several workers may wait for the same bytes, and nothing tells tierfs. So the workers are counted, too, while a read waits long.
//
// The name of a worker has its thread's number in the first PID namespace. Where tierfs runs in another one, threads and workers are told apart by
// their segments only.
type workers struct {
	mu    sync.Mutex
	rings map[uint32]*ring // by thread; guarded by mu, a leaf
}

// ring is a thread with an io_uring of which workers wait, or have waited for long not long ago. All is guarded by workers.mu.
type ring struct {
	segments map[*Segment]int // how many reads of each wait, also those of the kernel's read-ahead
	readers  map[uint32]int   // how many reads of each worker wait
	slow     time.Time        // when a read was seen last that had waited for slowAnswer; zero: never
	blocked  int              // workers that waited at the last count, without those that were freed since
	counted  time.Time        // when that was; zero: never
	recount  time.Time        // when the next count is due
	counting bool
}

const (
	// ringWorker begins the name of a worker. The number of its ring's thread follows.
	ringWorker = "iou-wrk-"
	// slowAnswer is how long a read waits before the store counts as slow.
	slowAnswer = 100 * time.Millisecond
	// countPause is the least time between two counts of workers. It is longer where a count takes much processor time: one processor in 20 at most does that.
	countPause = 20 * time.Millisecond
	// slowFor is how long the store counts as slow after such a read.
	slowFor = 10 * time.Second
)

// errNoWorker ends a read that kept the last worker of a ring.
var errNoWorker = fmt.Errorf("%w while other requests need the waiting worker thread", ErrUnavailable)

// ringOf returns the thread whose ring a thread reads for: its own number, but for a worker.
func ringOf(tid uint32) uint32 {
	if number, ok := strings.CutPrefix(nameOf(tid), ringWorker); ok {
		if owner, err := strconv.ParseUint(number, 10, 32); err == nil {
			return uint32(owner)
		}
	}
	return tid
}

// wait notes that a read of a segment by thread tid waits until done is called. owner is the thread whose ring it reads for, and most how many of that
// ring's workers may wait for long. limit is how long this read may wait because there are as many; 0: no limit.
func (w *workers) wait(owner, tid uint32, segment *Segment, most int, now time.Time) (limit time.Duration, done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.rings[owner]
	if r == nil {
		w.forgetIdle(now)
		r = &ring{segments: map[*Segment]int{}, readers: map[uint32]int{}}
		w.rings[owner] = r
	}
	if r.segments[segment] == 0 && r.isFull(most, now) {
		limit = slowAnswer
		if r.isSlow(now) {
			limit = askTime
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
	if counts[key]--; counts[key] <= 0 {
		delete(counts, key)
	}
}

func (r *ring) isFull(most int, now time.Time) bool {
	return len(r.segments) >= most || r.blocked >= most && now.Sub(r.counted) < 2*slowAnswer
}

func (r *ring) isSlow(now time.Time) bool { return now.Sub(r.slow) < slowFor }

// whileFree returns a context that ends when more than so many workers of a thread's ring wait. The caller must call stop.
func (w *workers) whileFree(ctx context.Context, owner uint32, most int) (_ context.Context, stop func()) {
	return watch(ctx, slowAnswer, func(now time.Time) error {
		if w.mustLeave(owner, most, now) {
			return errNoWorker
		}
		return nil
	})
}

// mustLeave reports whether a read that has waited for slowAnswer is to end, because more than so many workers of its ring wait.
func (w *workers) mustLeave(owner uint32, most int, now time.Time) bool {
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
		cost := processorTime(func() { blocked = blockedWorkers(owner, readers) })
		pause := max(countPause, 20*cost)
		w.mu.Lock()
		r.counting, r.blocked, r.counted, r.recount = false, blocked, now, now.Add(pause)
	}
	if r.blocked <= most {
		return false
	}
	r.blocked--
	return true
}

// processorTime returns how much of a processor's time do takes. On a busy machine that is much less than the time until it returns.
func processorTime(do func()) time.Duration {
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

// blockedWorkers counts the workers of a thread's ring that wait for a file's bytes: those whose reads are known, and those that wait for what
// somebody else reads, in a sleep that no signal ends.
func blockedWorkers(owner uint32, readers map[uint32]int) (blocked int) {
	tasks := fmt.Sprintf("/proc/%d/task", owner)
	threads, err := os.ReadDir(tasks)
	if err != nil {
		return 0 // the broker has ended
	}
	waiting := fmt.Sprintf("(%s%d) D", ringWorker, owner)
	for _, thread := range threads {
		tid, _ := strconv.ParseUint(thread.Name(), 10, 32)
		if readers[uint32(tid)] > 0 {
			blocked++
		} else if stat, err := os.ReadFile(filepath.Join(tasks, thread.Name(), "stat")); err == nil && strings.Contains(string(stat), waiting) {
			blocked++
		}
	}
	return blocked
}

// forgetIdle forgets the rings of which nothing matters any more. The caller holds mu.
func (w *workers) forgetIdle(now time.Time) {
	if w.rings == nil {
		w.rings = map[uint32]*ring{}
	}
	maps.DeleteFunc(w.rings, func(_ uint32, r *ring) bool { return len(r.segments) == 0 && !r.isSlow(now) })
}

package coldread

import (
	"maps"
	"sync"
	"time"
)

const (
	// samplePeriod is the time between two samples of the broker's threads while a READ waits.
	samplePeriod = 20 * time.Millisecond
	// threadListTTL is how long the list of the broker's threads is cached.
	threadListTTL = time.Second
	// senderTTL is how long a thread that was seen sending counts as a network thread.
	senderTTL = time.Minute
)

// threads tracks what the threads with which Kafka serves clients are doing.
//
// The kernel locks a page until its READ is answered. Another thread that needs the page then waits
// in the kernel, and tierfs gets no request from it. While a READ waits, tierfs therefore samples
// the system calls of all these threads.
type threads struct {
	callOf  func(tid uint32) call
	inodeOf func(tid uint32, fd int64) uint64
	listAll func() []uint32 // the threads that serve clients

	mu      sync.Mutex           // guards the following fields; a leaf lock
	senders map[uint32]time.Time // when each network thread was last seen sending
	reads   map[uint32]int       // the number of waiting READs of each thread

	sampling sync.Mutex // guards the following fields, and is acquired before mu
	list     []uint32
	listed   time.Time
	calls    map[uint32]call // the last sample
	sampled  time.Time
	stuck    map[uint32]call // the calls that were the same in the last two samples
}

// lookupOf returns a thread's system call, and reports whether a request handler is waiting for the
// READ of n bytes at off. If the call is unknown, the size of the READ decides.
func (t *threads) lookupOf(tid uint32, off int64, n int, now time.Time) (call, bool) {
	c := t.callOf(tid)
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.kind == sendCall {
		maps.DeleteFunc(t.senders, func(_ uint32, at time.Time) bool { return now.Sub(at) > senderTTL })
		t.senders[tid] = now
	}
	if now.Sub(t.senders[tid]) <= senderTTL {
		return c, false
	}
	return c, c.kind == unknownCall && n <= headerRead || c.kind == lookupCall && c.overlaps(off, n)
}

// trackWait counts a READ of a thread as waiting until done is called.
func (t *threads) trackWait(tid uint32) (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reads[tid]++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		countDown(t.reads, tid)
	}
}

// queue describes the threads that wait for the pages of one READ without a READ of their own.
type queue struct {
	senders, handlers int
	allHandlers       int // the handlers that wait in a lookup of any page, with or without a READ
}

// queuedBehind counts the threads that wait for a READ of n bytes at off. inode returns the file's
// inode number.
func (t *threads) queuedBehind(inode func() uint64, off int64, n int, now time.Time) (q queue) {
	t.sampling.Lock()
	defer t.sampling.Unlock()
	t.sample(now)
	for tid, c := range t.stuck {
		if c.kind == lookupCall {
			q.allHandlers++
		}
		switch {
		case t.hasRead(tid) || !c.overlaps(off, n) || t.inodeOf(tid, c.fd) != inode():
		case c.kind == lookupCall:
			q.handlers++
		default:
			q.senders++
		}
	}
	return q
}

func (t *threads) hasRead(tid uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reads[tid] > 0
}

// sample updates stuck, unless another READ has just done so. The caller holds t.sampling.
func (t *threads) sample(now time.Time) {
	age := now.Sub(t.sampled)
	if age < samplePeriod/2 {
		return
	}
	if now.Sub(t.listed) >= threadListTTL {
		t.list, t.listed = t.listAll(), now
	}
	calls, stuck := map[uint32]call{}, map[uint32]call{}
	for _, thread := range t.list {
		c := t.callOf(thread)
		calls[thread] = c
		if c.kind > otherCall && c == t.calls[thread] && age < threadListTTL {
			stuck[thread] = c
		}
	}
	t.calls, t.stuck, t.sampled = calls, stuck, now
}

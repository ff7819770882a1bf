package coldread

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// samplePeriod is the time between two samples of the broker's threads while a READ waits.
	samplePeriod = 20 * time.Millisecond
	// programSamplePeriod replaces samplePeriod for the READs of other programs, of which hundreds can
	// wait at once. Two samples still fit into the budget of a send.
	programSamplePeriod = 75 * time.Millisecond
	// threadListTTL is how long the list of the broker's threads is cached.
	threadListTTL = time.Second
)

// These errors end a read that blocks Kafka's threads.
var (
	errSenderWaits  = fmt.Errorf("%w while a network thread needs the same pages", ErrUnavailable)
	errHandlersWait = fmt.Errorf("%w while too many request handlers need the same pages", ErrUnavailable)
)

// role is what a thread with which Kafka serves clients is known to be. Request handlers and network
// threads have the same name, so only their system calls tell them apart. The constants are in the order
// of increasing certainty, and a thread's role only advances.
type role uint8

const (
	unknownRole    role = iota
	idleHandler         // seen waiting for a request or a lock
	requestHandler      // seen reading a batch header
	networkThread       // seen polling its connections, or in sendfile(2)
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

	mu       sync.Mutex // guards the following fields; a leaf lock
	roles    map[uint32]role
	reads    map[uint32]int // the number of waiting READs of each thread
	shortage shortage

	sampling sync.Mutex // guards the following fields, and is acquired before mu
	list     []uint32
	listed   time.Time
	calls    map[uint32]call // the last sample
	sampled  time.Time
	stuck    map[uint32]call // the reads that were the same in the last two samples
}

// inspect returns a thread's system call and its role.
func (t *threads) inspect(tid uint32) (call, role) {
	c := t.callOf(tid)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.roles[tid] = max(t.roles[tid], c.role())
	return c, t.roles[tid]
}

func (t *threads) roleOf(tid uint32) role {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.roles[tid]
}

// handlers estimates the number of the broker's request handlers, or returns 0 if none has been seen.
// A process that is also a controller has a second pool of the same size, whose threads never read a
// segment. Requests go to the handlers in turn, so the estimate is exact after a few lookups.
// all is the number of threads in both pools.
func (t *threads) handlers() (estimate, all int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var count [networkThread + 1]int
	for _, role := range t.roles {
		count[role]++
	}
	all = count[requestHandler] + count[idleHandler]
	return max(count[requestHandler], all/2), all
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

// blocked returns an error if the queue has a network thread, or if it has a request handler while more
// than maxHandlers are waiting.
func (q queue) blocked(maxHandlers int) error {
	switch {
	case q.senders > 0:
		return errSenderWaits
	case q.handlers > 0 && q.allHandlers > maxHandlers:
		return errHandlersWait
	}
	return nil
}

// queue returns the threads that wait for the pages of the READ.
func (r *coldRead) queue(now time.Time) queue {
	return r.p.threads.queuedBehind(r.inode, r.Off, len(r.Buf), now)
}

func (r *coldRead) inode() uint64 {
	if r.ino == 0 {
		r.ino = r.Inode()
	}
	return r.ino
}

// pagesYield returns an error once a READ has blocked Kafka's threads for as long as they would have
// waited themselves.
func (r *coldRead) pagesYield(now time.Time) error {
	q := r.queue(now)
	if q.senders == 0 && q.handlers == 0 {
		return nil
	}

	err := q.blocked(r.p.maxBlocked())
	grace := r.p.shortTimeout()
	if errors.Is(err, errSenderWaits) {
		grace = r.p.sendTimeout()
	}
	if err != nil && now.Sub(r.began) >= grace {
		return err
	}

	// A request handler must not wait behind the downloads of other programs. The READ starts over, with
	// the limit that the handler's own READ would have.
	if q.senders == 0 && r.plan.priority == low {
		r.facts.handlerWaits = true
		r.began = now
		return errDecideAgain
	}
	return nil
}

// queuedBehind counts the threads that wait for a READ of n bytes at off. inode returns the file's
// inode number.
func (t *threads) queuedBehind(inode func() uint64, off int64, n int, now time.Time) (q queue) {
	t.sampling.Lock()
	defer t.sampling.Unlock()
	t.sample(now)
	q.allHandlers = t.stuckHandlers()
	for tid, c := range t.stuck {
		switch {
		case t.hasRead(tid) || !c.overlaps(off, n) || t.inodeOf(tid, c.fd) != inode():
		case t.isHandlersCall(tid, c):
			q.handlers++
		default:
			q.senders++
		}
	}
	return q
}

// stuckHandlers counts the request handlers that wait in a read. The caller holds t.sampling.
func (t *threads) stuckHandlers() (n int) {
	for tid, c := range t.stuck {
		if t.isHandlersCall(tid, c) {
			n++
		}
	}
	return n
}

func (t *threads) isHandlersCall(tid uint32, c call) bool {
	role := t.roleOf(tid)
	return role == requestHandler || (role != networkThread && c.kind == lookupCall)
}

func (t *threads) hasRead(tid uint32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reads[tid] > 0
}

// refresh samples the threads once in a while, so that their roles are known before they wait.
func (t *threads) refresh(now time.Time) {
	t.sampling.Lock()
	defer t.sampling.Unlock()
	if now.Sub(t.sampled) >= threadListTTL {
		t.sample(now)
	}
}

// sample updates stuck and the roles, unless another READ has just done so. The caller holds
// t.sampling.
func (t *threads) sample(now time.Time) {
	age := now.Sub(t.sampled)
	if age < samplePeriod/2 {
		return
	}
	if now.Sub(t.listed) >= threadListTTL {
		t.relist(now)
	}
	calls, stuck := map[uint32]call{}, map[uint32]call{}
	for _, thread := range t.list {
		c, _ := t.inspect(thread)
		calls[thread] = c
		if c.readsFile() && c == t.calls[thread] && age < threadListTTL {
			stuck[thread] = c
		}
	}
	t.calls = calls
	t.stuck = stuck
	t.sampled = now
}

// relist lists the threads again, and forgets those that have exited. The caller holds t.sampling.
func (t *threads) relist(now time.Time) {
	t.list = t.listAll()
	t.listed = now
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.roles, func(tid uint32, _ role) bool { return !slices.Contains(t.list, tid) })
}

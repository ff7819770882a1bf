package coldread

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// samplePeriod is the time between two checks of a waiting lookup.
	samplePeriod = 20 * time.Millisecond
	// threadListTTL is the time between two samples of the broker's threads.
	threadListTTL = time.Second
	// settleTime is how long a thread may take to go to sleep after it has made a request, and
	// readAheadSettleTime how long tierfs waits for that if the thread may have continued instead.
	settleTime          = time.Second
	readAheadSettleTime = 2 * time.Millisecond
)

// role is what a thread with which Kafka serves clients appears to be. Request handlers and network
// threads have the same name, so only their system calls tell them apart. The constants are in the order
// of increasing certainty, and a thread's role only advances. Only networkThread is certain.
type role uint8

const (
	unknownRole    role = iota
	idleHandler         // seen waiting for a request or a lock
	requestHandler      // also seen reading what has the size of a batch header
	networkThread       // seen polling its connections, in sendfile(2), or at the beginning of a send
)

// threads tracks the roles of the threads with which Kafka serves clients.
type threads struct {
	callOf  func(tid uint32) call
	listAll func() []uint32 // the threads that serve clients
	waiting atomic.Int32    // the request handlers that wait in a lookup

	mu       sync.Mutex // guards the following fields; a leaf lock
	roles    map[uint32]role
	shortage shortage
	sampled  time.Time
}

// inspect returns the system call in which the thread of a READ waits, and the thread's role.
func (t *threads) inspect(o Origin) (call, role) {
	// In an outage, clients repeat their lookups a thousand times a second. For a request handler, the call
	// would show no more than the READ.
	isHeader := o.Direct && span{size: o.Size}.isHeader()
	if isHeader && t.roleOf(o.Thread) == requestHandler {
		return call{kind: lookupCall}, requestHandler
	}

	limit := readAheadSettleTime
	if o.Direct {
		limit = settleTime
	}
	c := settledCall(t.callOf, o.Thread, limit)
	return c, t.advance(o.Thread, c.role())
}

// advance raises the role of a thread, and returns the result.
func (t *threads) advance(tid uint32, to role) role {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.roles[tid] = max(t.roles[tid], to)
	return t.roles[tid]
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

// refresh samples the threads once in a while, so that their roles are known before they wait. It also
// forgets those that have exited.
func (t *threads) refresh(now time.Time) {
	t.mu.Lock()
	isDue := now.Sub(t.sampled) >= threadListTTL
	if isDue {
		t.sampled = now
	}
	t.mu.Unlock()
	if !isDue {
		return
	}

	list := t.listAll()
	for _, tid := range list {
		t.advance(tid, t.callOf(tid).role())
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.roles, func(tid uint32, _ role) bool { return !slices.Contains(list, tid) })
}

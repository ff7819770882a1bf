package chunkcache

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/sched"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// silentLatencies is how many times its recent latency a store may be silent, up to LongestSample.
	silentLatencies = 3
	// failureMemory is how long failed fetches count against the store if no other fetch follows them.
	failureMemory = 2 * time.Second
)

// StoreResponds reports whether the store is delivering data. It returns false once no fetch has
// received anything for the given timeout, although at least two were waiting or had failed. A store
// with a high latency gets more time, and a single fetch gets twice as much.
//
// If all those fetches are for one object, only that object may hang. The result is then false only for
// its key, and for an empty one.
func (c *Cache) StoreResponds(key string, timeout time.Duration) bool {
	latency := c.recentLatency()
	timeout = max(timeout, min(silentLatencies*latency, sched.LongestSample))
	return c.monitor.responds(key, timeout, time.Now())
}

// Monitor calls fetch, which makes requests to the given store for the object with the key, and returns its
// error. These requests count for StoreResponds like those of the cache itself, because a reader of the
// cache may be waiting for them.
func (c *Cache) Monitor(key string, fetch func(objstore.Store) error) error {
	c.monitor.begin(key, time.Now())
	err := fetch(c.opts.Store)
	c.monitor.end(key, err, time.Now())
	return err
}

// storeMonitor measures for how long the store has been silent. It is safe for concurrent use.
type storeMonitor struct {
	mu      sync.Mutex     // guards the following fields; a leaf lock
	running int            // fetches
	objects map[string]int // the same by key
	ended   time.Time      // when the last fetch ended
	// silent has the times since which one and since which two fetches have received nothing. It has
	// fewer elements if there are fewer such fetches.
	silent []time.Time
	// suspect is the object of the first of these fetches, and others the time since which a fetch of
	// another object has received nothing, or zero.
	suspect string
	others  time.Time
}

// begin records the start of a fetch.
func (m *storeMonitor) begin(key string, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetOldFailures(now)
	m.running++
	m.objects[key]++

	if len(m.silent) == 0 {
		m.suspect, m.others = key, time.Time{}
	}
	if key != m.suspect && m.others.IsZero() {
		m.others = now
	}
	if len(m.silent) < 2 {
		m.silent = append(m.silent, now)
	}
}

// end records the result of a fetch. An error about the object is a response too.
func (m *storeMonitor) end(key string, err error, now time.Time) {
	m.mu.Lock()
	m.running--
	m.objects[key]--
	if m.objects[key] == 0 {
		delete(m.objects, key)
	}
	m.ended = now
	m.mu.Unlock()
	if err == nil || isObjectFault(err) {
		m.received(now)
	}
}

// isObjectFault reports whether an error concerns only one object.
func isObjectFault(err error) bool {
	faults := []error{objstore.ErrBadObject, ErrRange, objstore.ErrNotFound, objstore.ErrArchived, objstore.ErrRange}
	return slices.ContainsFunc(faults, func(target error) bool { return errors.Is(err, target) })
}

// received records that the store has delivered data.
func (m *storeMonitor) received(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.silent = m.silent[:0]
	for range min(m.running, 2) {
		m.silent = append(m.silent, now)
	}

	m.others = time.Time{}
	if len(m.objects) > 1 {
		m.others = now
	}
	for m.suspect = range m.objects {
		break
	}
}

func (m *storeMonitor) responds(key string, timeout time.Duration, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forgetOldFailures(now)
	othersAreSilent := !m.others.IsZero() && now.Sub(m.others) >= timeout
	if key != "" && key != m.suspect && !othersAreSilent {
		return true
	}
	if len(m.silent) == 2 && now.Sub(m.silent[1]) >= timeout {
		return false
	}
	return len(m.silent) == 0 || now.Sub(m.silent[0]) < 2*timeout
}

// forgetOldFailures ends a silence that no fetch has confirmed recently. The caller holds m.mu.
func (m *storeMonitor) forgetOldFailures(now time.Time) {
	if m.running == 0 && now.Sub(m.ended) > failureMemory {
		m.silent = m.silent[:0]
	}
}

// monitoredStore reports the data of every GET to a monitor. One fetch of an encoded object may need
// several GETs in a row.
type monitoredStore struct {
	objstore.Store
	monitor *storeMonitor
}

func (s monitoredStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	body, err := s.Store.GetRange(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	return &monitoredBody{ReadCloser: body, monitor: s.monitor, left: n}, nil
}

// monitoredBody reports every checkStep bytes, and the last ones. Headers or a few bytes are not
// enough, because a proxy may send them while the store behind it hangs.
type monitoredBody struct {
	io.ReadCloser
	monitor          *storeMonitor
	left, unreported int64
}

func (b *monitoredBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.left -= int64(n)
	b.unreported += int64(n)
	finished := n > 0 && b.left == 0
	if b.unreported >= checkStep || finished {
		b.unreported = 0
		b.monitor.received(time.Now())
	}
	return n, err
}

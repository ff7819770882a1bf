// Package brokerlimit limits the number of brokers that the tests of one process run at a time.
//
// A test waits only before it has any broker, so tests cannot wait for each other in a cycle. For
// the same reason, a test that has brokers must not call t.Parallel, and neither may its subtests.
package brokerlimit

import (
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"
)

// Limit is a number of brokers that tests reserve. It is safe for concurrent use.
type Limit struct {
	size int
	free *semaphore.Weighted

	mu     sync.Mutex
	unused map[string]int // of each reservation, by the name of its test
}

// New returns a limit of size brokers.
func New(size int) *Limit {
	return &Limit{size: size, free: semaphore.NewWeighted(int64(size)), unused: map[string]int{}}
}

// Reserve waits until n brokers are free, and keeps them for t and its subtests until t ends. A
// test that needs more brokers than the limit runs alone.
func (l *Limit) Reserve(t testing.TB, n int) {
	t.Helper()
	if owner := l.owner(t); owner != "" {
		t.Fatalf("%s has already reserved brokers", owner)
	}
	weight := int64(min(n, l.size))
	if !l.free.TryAcquire(weight) {
		began := time.Now()
		if err := l.free.Acquire(t.Context(), weight); err != nil {
			t.Fatal(err)
		}
		t.Logf("waited %v for free brokers", time.Since(began).Round(time.Millisecond))
	}
	l.add(t.Name(), n)
	t.Cleanup(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.unused, t.Name())
		l.free.Release(weight)
	})
}

// Use takes n brokers from the reservation of t or of a parent test, until t ends. If there is no
// reservation, it makes one for n brokers. If the reservation is too small, the test fails.
func (l *Limit) Use(t testing.TB, n int) {
	t.Helper()
	if l.owner(t) == "" {
		l.Reserve(t, n)
	}
	owner := l.owner(t)
	t.Cleanup(func() { l.add(owner, n) })
	if l.add(owner, -n) < 0 {
		t.Fatalf("%s must reserve all its brokers before it sets up the first one", owner)
	}
}

// owner returns the name of the test whose reservation applies to t, or "".
func (l *Limit) owner(t testing.TB) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range l.unused {
		if strings.HasPrefix(t.Name()+"/", name+"/") {
			return name
		}
	}
	return ""
}

// add changes the number of unused brokers of a reservation, and returns the new number.
func (l *Limit) add(owner string, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unused[owner] += n
	return l.unused[owner]
}

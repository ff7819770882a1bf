package mountstatus

import (
	"sync"
	"time"
)

// lastKnown serves a value whose collection may block, for example on a disk or on a lock that is held
// across I/O. A reader gets a current value if that is ready in time, and otherwise the last known one
// with its age. Only one collection runs at a time, so a blocked one ties up only one thread. The
// methods are safe for concurrent use.
type lastKnown[T any] struct {
	collect    func() T
	timeout    time.Duration
	collecting sync.WaitGroup

	mu      sync.Mutex     // guards the fields below; never held during a collection
	last    *collection[T] // the newest finished one; nil before the first
	running *collection[T] // may be nil
}

type collection[T any] struct {
	began time.Time
	done  chan struct{} // closed when value is set
	value T
}

// newLastKnown returns a value that calls collect for its readers, which wait for at most the timeout.
func newLastKnown[T any](collect func() T, timeout time.Duration) *lastKnown[T] {
	return &lastKnown[T]{collect: collect, timeout: timeout}
}

// Get returns the result of a collection that began after the call, and an age of 0. After the
// timeout, or once the running collection has exceeded it, Get returns the last known result and
// the time since its collection began. Only the first collection is awaited without a limit.
//
// Readers share a result, and must not change it.
func (v *lastKnown[T]) Get() (_ T, age time.Duration) {
	called := time.Now()
	c, started := v.join()
	finished := v.await(c, c.began)

	// A collection that was already running may have missed a change that the caller has made.
	if finished && !started {
		c, _ = v.join()
		finished = v.await(c, called)
	}
	if finished {
		return c.value, 0
	}

	last := v.newest()
	return last.value, time.Since(last.began)
}

// Wait waits for the running collection. The caller must have stopped all readers.
func (v *lastKnown[T]) Wait() { v.collecting.Wait() }

// join returns the running collection, and starts one if there is none.
func (v *lastKnown[T]) join() (_ *collection[T], started bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.running != nil {
		return v.running, false
	}

	c := &collection[T]{began: time.Now(), done: make(chan struct{})}
	v.running = c
	v.collecting.Go(func() {
		c.value = v.collect()

		v.mu.Lock()
		defer v.mu.Unlock()
		v.last, v.running = c, nil
		close(c.done)
	})
	return c, true
}

// await reports whether a collection finishes within the timeout, which counts from since.
func (v *lastKnown[T]) await(c *collection[T], since time.Time) bool {
	var expired <-chan time.Time
	if v.newest() != nil {
		expired = time.After(v.timeout - time.Since(since))
	}

	select {
	case <-c.done:
		return true
	case <-expired:
		return false
	}
}

func (v *lastKnown[T]) newest() *collection[T] {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last
}

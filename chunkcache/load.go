package chunkcache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/chunkcache/internal/chunkfile"
	"github.com/tierfs/tierfs/chunkcache/internal/fetch"
	"github.com/tierfs/tierfs/chunkcache/internal/scan"
	"github.com/tierfs/tierfs/chunkcache/internal/sched"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// checkStep is how many bytes must arrive before they are verified and made available to
	// readers.
	checkStep = 32 << 10
	// readSize is the size of one read from the connection. That much data is still in the
	// CPU cache when it is verified.
	readSize = 128 << 10
)

// errCheck marks data from the store that Object.Check has rejected.
var errCheck = errors.New("batch check failed")

// load is the fetch of one extent. Its bytes arrive in order. Readers are served from memory as
// soon as the batches that contain their bytes have arrived and been verified.
type load struct {
	object     Object
	table      *table
	start, end int64

	sched.Job // guarded by Cache.mu; its owner is the extent

	urgency *objstore.Urgency // nil until the GET starts; set with Cache.mu held
	refs    int               // number of users of buf; guarded by Cache.mu
	// fill is the range that a reader requested, or zero if no further fetch follows this load. The
	// rest of the range's chunk is fetched after this load: first the part after the range, and
	// then the part before it. fillsAfter is set if this load fetches the part after the range.
	fill       fetch.Span
	fillsAfter bool

	// These fields decide how long the load lingers, and whether it is written. They are guarded by
	// Cache.mu.
	scan.Demand
	awaitsTurn bool   // see Cache.awaitTurn
	isIdle     bool   // awaitsTurn is set, and the turn has not begun
	changed    signal // makes a lingering load check its deadline again

	// transient is set if no file is expected when the fetch is queued. Disk space is then reserved, and
	// sums is computed, only if a file is written after all.
	transient bool
	direct    bool // the file is written with O_DIRECT

	settled chan struct{} // closed when the extent is stored, kept in memory or abandoned

	failure objstore.LastError // the last error of the GET, which is being retried
	// latency is the time until the response began, and transfer the time that its bytes took.
	latency, transfer time.Duration

	// memory comes from Cache.buffers. The offset of buf in memory equals the offset of start in
	// its block, as a write with O_DIRECT requires.
	memory []byte
	buf    []byte   // the bytes [start, end); immutable below ready
	sums   []uint64 // checksums of the blocks below ready, for the file

	mu      sync.Mutex
	ready   int64 // position in the object; bytes below it may be read
	done    bool
	err     error // set with done
	waiters []waiter
}

// newLoad returns a load of the range r, for Cache.add.
func newLoad(o Object, t *table, r fetch.Span, k fetch.Class) *load {
	return &load{object: o, table: t, start: r.Lo, end: r.Hi, ready: r.Lo, refs: 1, Job: sched.Job{Size: r.Hi - r.Lo, Class: k}}
}

func (l *load) length() int64 { return l.end - l.start }

// waiter is a reader that waits for bytes of a load.
type waiter struct {
	need int64         // the position in the object up to which data is needed
	ch   chan struct{} // closed when ready reaches need, or the load ends
}

// poll reports whether a wait for the bytes below need would return immediately, and with which
// error.
func (l *load) poll(need int64) (over bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ready >= need || l.done, l.result(need)
}

// wait blocks until all bytes below need may be read. It returns the load's error if the load
// fails, or the context's cause.
func (l *load) wait(ctx context.Context, need int64) error {
	l.mu.Lock()
	if l.ready >= need || l.done {
		defer l.mu.Unlock()
		return l.result(need)
	}
	w := waiter{need, make(chan struct{})}
	l.waiters = append(l.waiters, w)
	l.mu.Unlock()
	select {
	case <-w.ch:
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.result(need)
	case <-ctx.Done():
		l.removeWaiter(w)
		return withStoreError(context.Cause(ctx), l.failure.Get())
	}
}

// waitError is the error of a wait that ended while requests to the store were failing.
type waitError struct {
	error       // why the wait ended
	store error // why the data has not arrived
}

func (e waitError) Error() string { return e.error.Error() + "; last failure: " + e.store.Error() }

func (e waitError) Unwrap() error { return e.error }

func withStoreError(cause, store error) error {
	if store == nil {
		return cause
	}
	return waitError{cause, store}
}

// StoreError returns the store's last error for a ReadAt that ended because its context was done.
// It returns nil if the store had not failed.
func StoreError(err error) error {
	if e, ok := errors.AsType[waitError](err); ok {
		return e.store
	}
	return nil
}

func (l *load) result(need int64) error {
	if l.ready >= need {
		return nil
	}
	return l.err
}

func (l *load) removeWaiter(w waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiters = slices.DeleteFunc(l.waiters, func(o waiter) bool { return o.ch == w.ch })
}

// publish lets readers read the bytes below pos.
func (l *load) publish(pos int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ready = pos
	l.wake()
}

// finish ends the load. err is nil if all bytes have arrived.
func (l *load) finish(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done = true
	l.err = err
	l.wake()
}

func (l *load) wake() {
	l.waiters = slices.DeleteFunc(l.waiters, func(w waiter) bool {
		if !l.done && w.need > l.ready {
			return false
		}
		close(w.ch)
		return true
	})
}

// fetch reads the extent's data from the store into buf. Data that fails verification is fetched a
// second time, because it may have been corrupted in transit.
func (c *Cache) fetch(ctx context.Context, l *load) error {
	ctx = objstore.WithLastError(ctx, &l.failure)
	err := c.stream(objstore.WithUrgency(ctx, l.urgency), l)
	if !errors.Is(err, errCheck) {
		return err
	}
	c.opts.Metrics.BadBatch()
	c.badBytes.Do(func() {
		c.log.Warn("data from the store failed verification; fetching it again", "key", l.object.Key, "err", err)
	})
	err = c.stream(objstore.WithPriority(ctx, objstore.Resumed), l) // others may be waiting for its memory
	if !errors.Is(err, errCheck) {
		return err
	}
	c.opts.Metrics.BadBatch()
	return fmt.Errorf("%w: %s: %w", objstore.ErrBadObject, l.object.Key, err)
}

// priority returns the priority with which the GET starts.
func (l *load) priority() objstore.Priority {
	if l.Class.IsBackground() {
		return objstore.Ordinary
	}
	return objstore.Waiting
}

// stream fetches the missing part of the load with one GET.
func (c *Cache) stream(ctx context.Context, l *load) error {
	from := l.ready // only this goroutine changes it
	pos := from
	requested := time.Now()
	r, err := l.get(ctx, c.opts.Store, from)
	if err != nil {
		return l.fetchError(from, err)
	}
	defer r.Close()
	l.latency = time.Since(requested)
	if l.buf == nil {
		c.allocate(l)
	}
	c.sched.Link.AddResponses(1, time.Now())
	defer func(began time.Time) {
		c.sched.Link.AddResponses(-1, time.Now())
		l.transfer = time.Since(began)
		c.opts.Metrics.Fetched(l.object.Label, pos-from)
	}(time.Now())
	for checked := pos; pos < l.end; {
		n, err := r.Read(l.buf[pos-l.start : min(pos+readSize, l.end)-l.start])
		pos += int64(n)
		if c.sched.Link.Received(n, time.Now()) {
			c.mu.Lock()
			c.dispatch()
			c.mu.Unlock()
		}
		// GetFrom may fail at a damaged batch, and the batches before that one are usable.
		mayBeDamaged := err != nil && l.object.GetFrom != nil
		if pos-checked >= checkStep || pos == l.end || mayBeDamaged {
			checked = pos
			if err := l.verify(pos); err != nil {
				return err
			}
			if !l.transient {
				l.sumBlocks()
			}
		}
		if err == io.EOF && pos < l.end {
			err = objstore.ErrShort
		}
		if err != nil && pos < l.end {
			return l.fetchError(pos, err)
		}
	}
	return nil
}

// allocate gives l its buffer.
func (c *Cache) allocate(l *load) {
	l.memory = c.buffers.get(int(l.start%chunkfile.BlockSize + l.length()))
	l.buf = l.memory[l.start%chunkfile.BlockSize:]
}

// get requests the extent's bytes from position from to its end.
func (l *load) get(ctx context.Context, store objstore.Store, from int64) (io.ReadCloser, error) {
	if l.object.GetFrom != nil {
		batch, _, _ := l.table.Batch(from)
		return l.object.GetFrom(ctx, store, batch, from, l.end-from)
	}
	if l.object.Get != nil {
		return l.object.Get(ctx, store, from, l.end-from)
	}
	return store.GetRange(ctx, l.object.Key, from, l.end-from)
}

// fetchError describes a GET that failed at pos. Data that cannot be decoded is treated like data
// that Object.Check rejects.
func (l *load) fetchError(pos int64, err error) error {
	if (l.object.Get != nil || l.object.GetFrom != nil) && errors.Is(err, objstore.ErrChecksum) {
		return fmt.Errorf("%w at %d: %w", errCheck, pos, err)
	}
	return fmt.Errorf("fetch chunk at %d of %s: %w", pos, l.object.Key, err)
}

// verify checks the whole batches that have arrived below pos, and publishes them.
func (l *load) verify(pos int64) error {
	data := l.buf[l.ready-l.start : pos-l.start]
	covered, err := l.table.check(l.object, l.ready, data)
	if covered < 0 || covered > int64(len(data)) {
		return fmt.Errorf("%w at %d: %d of %d bytes covered", errCheck, l.ready, covered, len(data))
	}
	checked := l.ready + covered
	if err == nil && pos == l.end && checked < pos {
		err = fmt.Errorf("the batch does not end at %d", l.end)
	}
	if checked > l.ready {
		l.publish(checked)
	}
	if err != nil {
		return fmt.Errorf("%w at %d: %w", errCheck, checked, err)
	}
	return nil
}

// sumBlocks appends the checksums of the blocks that have become ready. Their data is in the CPU
// cache now. Computing the checksums when the file is written would take more than twice as long.
func (l *load) sumBlocks() { l.sums = chunkfile.AppendSums(l.sums, l.buf, l.start, l.ready) }

package chunkcache

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/objstore"
)

const (
	// checkStep is how many bytes arrive before they are checked and given to readers.
	checkStep = 32 << 10
	// readSize is the size of one read from the connection or from a file. So many bytes are still in the processor's cache when they are checked.
	readSize = 128 << 10
)

// errCheck marks bytes from the store that Object.Check refused.
var errCheck = errors.New("batch check failed")

// load is the fetch of one extent. Its bytes arrive in order. Readers are served from memory as soon as the batches that
// their bytes belong to have arrived and been checked.
type load struct {
	object     Object
	table      *table
	start, end int64

	class       class             // guarded by Cache.mu
	elem        *list.Element     // its place in Cache.queues; nil: none; guarded by Cache.mu
	background  bool              // no reader waited for it when it started; set before it runs
	urgency     *objstore.Urgency // of its GET; nil before; set with Cache.mu held
	nowWanted   bool              // a reader has waited for it since; guarded by Cache.mu
	refs        int               // number of users of buf; guarded by Cache.mu
	hasRoom     bool              // it has got its memory from Cache.room; guarded by Cache.mu
	inRoomQueue *list.Element     // its place in a queue of Cache.room; nil: none; guarded by Cache.mu
	granted     chan struct{}     // closed when it gets its memory
	// fill is the range that a reader asked for. The rest of its chunk is fetched after this load: the part after the range, and when that
	// is this load (fillsAfter) the part before. Zero for others.
	fill       [2]int64
	fillsAfter bool

	forStream bool          // it is read ahead of a reader that goes forward
	consumed  chan struct{} // cap 1: that reader has come to its end; nil: it does not linger; set with Cache.mu held
	direct    bool          // its file is written past the page cache

	settled chan struct{} // closed when the extent is stored, kept in memory or given up

	failure objstore.LastError // of its GET, which is tried again

	memory []byte   // from Cache.buffers; buf begins as far into it as start is into its block, which a write past the page cache needs
	buf    []byte   // the bytes [start, end); those below ready do not change any more
	sums   []uint64 // checksums for its file, of the blocks below ready

	mu      sync.Mutex
	ready   int64 // position in the object; bytes below it may be read
	done    bool
	err     error // set with done
	waiters []waiter
}

// waiter is a reader that waits for bytes of a load.
type waiter struct {
	need int64         // position in the object up to which it needs them
	ch   chan struct{} // closed when ready reaches need, or at the end
}

// poll reports whether a wait for the bytes below need would be over at once, and its result.
func (l *load) poll(need int64) (over bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ready >= need || l.done, l.result(need)
}

// wait waits until all bytes below need may be read. It returns the load's error if that fails, or the context's.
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
		l.leave(w)
		return late(context.Cause(ctx), l.failure.Get())
	}
}

// lateError ends a wait for bytes that the store has failed to give so far.
type lateError struct {
	error       // why the wait ended
	store error // why there are no bytes yet
}

func (e lateError) Error() string { return e.error.Error() + "; last failure: " + e.store.Error() }

func (e lateError) Unwrap() error { return e.error }

func late(cause, store error) error {
	if store == nil {
		return cause
	}
	return lateError{cause, store}
}

// StoreError returns why the store had not given the bytes when a ReadAt ended with its context. It is nil if the store had not failed.
func StoreError(err error) error {
	if e, ok := errors.AsType[lateError](err); ok {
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

func (l *load) leave(w waiter) {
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

// finish ends the load. err is nil when all bytes are there.
func (l *load) finish(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done, l.err = true, err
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

// fetch reads the extent's bytes from the store into buf. Bytes that fail their check are fetched a second time, because they
// may have been damaged on the way.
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
	err = c.stream(objstore.WithPriority(ctx, objstore.Resumed), l) // it has memory that others may wait for
	if !errors.Is(err, errCheck) {
		return err
	}
	c.opts.Metrics.BadBatch()
	return fmt.Errorf("%w: %s: %w", ErrBadObject, l.object.Key, err)
}

// priority returns the priority with which the GET starts.
func (l *load) priority() objstore.Priority {
	if l.background {
		return objstore.Ordinary
	}
	return objstore.Waiting
}

// stream fetches what is missing, with one GET.
func (c *Cache) stream(ctx context.Context, l *load) error {
	from := l.ready // only this goroutine changes it
	pos := from
	r, err := l.get(ctx, c.opts.Store, from)
	if err != nil {
		return l.fetchError(from, err)
	}
	defer r.Close()
	if l.buf == nil {
		if err := c.makeRoom(ctx, l); err != nil {
			return err
		}
	}
	defer func() { c.opts.Metrics.Fetched(l.object.Label, pos-from) }()
	for looked := pos; pos < l.end; {
		n, err := r.Read(l.buf[pos-l.start : min(pos+readSize, l.end)-l.start])
		pos += int64(n)
		if pos-looked >= checkStep || pos == l.end {
			looked = pos
			if err := l.verify(pos); err != nil {
				return err
			}
			l.sumBlocks()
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

// get requests the extent's bytes from position from to its end.
func (l *load) get(ctx context.Context, store objstore.Store, from int64) (io.ReadCloser, error) {
	if l.object.Get != nil {
		return l.object.Get(ctx, store, from, l.end-from)
	}
	return store.GetRange(ctx, l.object.Key, from, l.end-from)
}

// fetchError describes a GET that failed at pos. Bytes that cannot be decoded fail like bytes that
// Object.Check refuses.
func (l *load) fetchError(pos int64, err error) error {
	if l.object.Get != nil && errors.Is(err, objstore.ErrChecksum) {
		return fmt.Errorf("%w at %d: %w", errCheck, pos, err)
	}
	return fmt.Errorf("fetch chunk at %d of %s: %w", pos, l.object.Key, err)
}

// verify checks the whole batches that have arrived below pos, and publishes them. If the extent does not start at a known
// batch start, nothing can be checked; if it does not end at one, its last bytes cannot. Both happen only without a usable
// index.
func (l *load) verify(pos int64) error {
	if !l.table.canCheck(l.object, l.start) {
		l.publish(pos)
		return nil
	}
	data := l.buf[l.ready-l.start : pos-l.start]
	covered, err := l.table.check(l.object, l.ready, data)
	if covered < 0 || covered > int64(len(data)) {
		return fmt.Errorf("%w at %d: %d of %d bytes covered", errCheck, l.ready, covered, len(data))
	}
	checked := l.ready + covered
	if err == nil && pos == l.end && checked < pos {
		if l.table.isBatchStart(l.end) {
			l.publish(checked)
			return fmt.Errorf("%w at %d: the batch does not end at %d", errCheck, checked, l.end)
		}
		checked = pos
	}
	if checked > l.ready {
		l.publish(checked)
	}
	if err != nil {
		return fmt.Errorf("%w at %d: %w", errCheck, checked, err)
	}
	return nil
}

// sumBlocks adds the checksums of the blocks that have become ready. Their bytes are in the processor's cache now: when the file is written, it would
// take more than twice as long.
func (l *load) sumBlocks() {
	if l.sums == nil {
		l.sums = make([]uint64, 0, blocks(l.start, l.end-l.start))
	}
	for pos := max(l.start, (l.start/blockSize+int64(len(l.sums)))*blockSize); pos < l.end; {
		block := firstBlock(l.buf[pos-l.start:], pos)
		if pos += int64(len(block)); pos > l.ready {
			return
		}
		l.sums = append(l.sums, xxh3.Hash(block))
	}
}

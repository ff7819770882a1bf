package fs

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
)

// A rehydration downloads a remote file on behalf of all requests that want to change it. Each
// request waits up to its own timeout. The rehydration continues while any request waits, and for a
// while longer, so that a caller that retries after EINTR benefits from the progress so far.
type rehydration struct {
	file     *volume.File
	began    time.Time
	ctx      context.Context // canceled when no request needs the rehydration
	stop     context.CancelFunc
	done     chan struct{} // closed when the rehydration has ended
	err      error         // set before done is closed
	panicked any           // recovered panic, which the waiters raise again; set before done is closed

	// Guarded by rehydrations.mu.
	waiters   int
	idleTimer *time.Timer // runs while no request waits but a retry is expected
}

// errWaitTimeout ends a wait because other callers may need a lock that the kernel holds during the
// request.
var errWaitTimeout = errors.New("timed out waiting for the segment to be rehydrated")

// rehydrationIdleTimeout is how long a rehydration continues while no request waits for it.
const rehydrationIdleTimeout = 30 * time.Second

// rehydrations tracks the running rehydrations. No other lock is acquired while mu is held.
type rehydrations struct {
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
	byFile map[*volume.File]*rehydration // rehydrations that requests can still join
}

// rehydrate waits until a file is local or the request times out. The rehydration continues after a
// timeout.
func (f *fileSystem) rehydrate(req *request, file *volume.File) error {
	if !needsRehydration(file.State()) {
		return nil
	}
	return f.rehydrations.join(f.base, req, file)
}

// rehydrateForWrite is like rehydrate, for a WRITE. A write-back keeps waiting for as long as data
// arrives from the store.
func (f *fileSystem) rehydrateForWrite(req *request, o *openFile) error {
	for before := int64(-1); ; {
		err := f.rehydrate(req, o.node.file)
		if !req.writeback || !errors.Is(err, errWaitTimeout) {
			return err
		}
		var st unix.Stat_t
		if statErr := unix.Fstat(o.fd, &st); statErr != nil || st.Blocks <= before {
			return err
		}
		before = st.Blocks
	}
}

// mutate calls [volume.File.Mutate] for a request. It first rehydrates the file if the change needs
// the file's data.
func (f *fileSystem) mutate(req *request, file *volume.File, m volume.Mutation) (done func(), err error) {
	if m.Kind != volume.Attr && (m.Kind != volume.Truncate || m.Size != 0) {
		if err := f.rehydrate(req, file); err != nil {
			return nil, err
		}
	}
	return file.Mutate(req, m)
}

// join waits for the rehydration of a file, and starts one if none is running. base is the context
// of the mount.
func (r *rehydrations) join(base context.Context, req *request, file *volume.File) error {
	if err := req.Err(); err != nil {
		return err
	}
	c := r.start(base, file)
	if c == nil {
		return context.Canceled
	}
	timeout := time.NewTimer(req.waitTimeout(time.Since(c.began)))
	defer timeout.Stop()
	select {
	case <-c.done:
	case <-timeout.C:
		r.stopWaiting(c, true)
		return errWaitTimeout
	case <-req.Done():
		r.stopWaiting(c, errors.Is(req.Err(), context.DeadlineExceeded))
		return req.Err()
	}
	if c.panicked != nil {
		panic(c.panicked)
	}
	return c.err
}

// start adds a waiter to the file's rehydration, which it starts if necessary. It returns nil after
// close.
func (r *rehydrations) start(base context.Context, file *volume.File) *rehydration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	c := r.byFile[file]
	if c == nil {
		c = &rehydration{file: file, began: time.Now(), done: make(chan struct{})}
		c.ctx, c.stop = context.WithCancel(base)
		if r.byFile == nil {
			r.byFile = map[*volume.File]*rehydration{}
		}
		r.byFile[file] = c
		r.running.Go(func() { r.run(c) })
	}
	if c.idleTimer != nil {
		c.idleTimer.Stop()
		c.idleTimer = nil
	}
	c.waiters++
	return c
}

func (r *rehydrations) run(c *rehydration) {
	defer close(c.done)
	defer func() {
		c.panicked = recover()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.endLocked(c)
	}()
	done, err := c.file.Mutate(c.ctx, volume.Mutation{Kind: volume.Write})
	c.err = err
	if err == nil {
		done()
	}
}

// endLocked cancels a rehydration, and prevents further requests from joining it. The caller must
// hold mu.
func (r *rehydrations) endLocked(c *rehydration) {
	c.stop()
	if c.idleTimer != nil {
		c.idleTimer.Stop()
	}
	if r.byFile[c.file] == c {
		delete(r.byFile, c.file)
	}
}

// stopWaiting removes a waiter. again is set if the request's caller may retry.
func (r *rehydrations) stopWaiting(c *rehydration, again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.waiters--
	switch {
	case c.waiters > 0:
	case again:
		c.idleTimer = time.AfterFunc(rehydrationIdleTimeout, func() { r.endIdle(c) })
	default:
		r.endLocked(c)
	}
}

// endIdle cancels a rehydration if no request waits for it.
func (r *rehydrations) endIdle(c *rehydration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.waiters == 0 {
		r.endLocked(c)
	}
}

// close cancels all rehydrations and waits for them. It is called after the last request.
func (r *rehydrations) close() {
	r.mu.Lock()
	r.closed = true
	for _, c := range r.byFile {
		r.endLocked(c)
	}
	r.mu.Unlock()
	r.running.Wait()
}

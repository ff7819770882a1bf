package fs

import (
	"context"
	"errors"
	"time"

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

	// Guarded by remoteWrites.mu.
	waiters   int
	idleTimer *time.Timer // runs while no request waits but a retry is expected
}

// errWaitTimeout ends a wait because other callers may need a lock that the kernel holds during the
// request.
var errWaitTimeout = errors.New("timed out waiting for the segment to be rehydrated")

// rehydrationIdleTimeout is how long a rehydration continues while no request waits for it.
const rehydrationIdleTimeout = 30 * time.Second

// join waits for the rehydration of a file, and starts one if none is running.
func (w *remoteWrites) join(req *request, file *volume.File) error {
	if err := req.Err(); err != nil {
		return err
	}
	c := w.start(file)
	if c == nil {
		return context.Canceled
	}
	timeout := time.NewTimer(w.waitTimeout(req, time.Since(c.began)))
	defer timeout.Stop()
	select {
	case <-c.done:
	case <-timeout.C:
		w.stopWaiting(c, true)
		return errWaitTimeout
	case <-req.Done():
		w.stopWaiting(c, errors.Is(req.Err(), context.DeadlineExceeded))
		return req.Err()
	}
	if c.panicked != nil {
		panic(c.panicked)
	}
	return c.err
}

// start adds a waiter to the file's rehydration, which it starts if necessary. It returns nil after
// close.
func (w *remoteWrites) start(file *volume.File) *rehydration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil
	}
	c := w.byFile[file]
	if c == nil {
		c = &rehydration{file: file, began: time.Now(), done: make(chan struct{})}
		c.ctx, c.stop = context.WithCancel(w.conn.base)
		if w.byFile == nil {
			w.byFile = map[*volume.File]*rehydration{}
		}
		w.byFile[file] = c
		w.running.Go(func() { w.run(c) })
	}
	if c.idleTimer != nil {
		c.idleTimer.Stop()
		c.idleTimer = nil
	}
	c.waiters++
	return c
}

func (w *remoteWrites) run(c *rehydration) {
	defer close(c.done)
	defer func() {
		c.panicked = recover()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.endLocked(c)
	}()
	done, err := c.file.Mutate(c.ctx, volume.Mutation{Kind: volume.Write})
	c.err = err
	if err == nil {
		done()
	}
}

// endLocked cancels a rehydration, and prevents further requests from joining it. The caller must
// hold mu.
func (w *remoteWrites) endLocked(c *rehydration) {
	c.stop()
	if c.idleTimer != nil {
		c.idleTimer.Stop()
	}
	if w.byFile[c.file] == c {
		delete(w.byFile, c.file)
	}
}

// stopWaiting removes a waiter. again is set if the request's caller may retry.
func (w *remoteWrites) stopWaiting(c *rehydration, again bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.waiters--
	switch {
	case c.waiters > 0:
	case again:
		c.idleTimer = time.AfterFunc(rehydrationIdleTimeout, func() { w.endIdle(c) })
	default:
		w.endLocked(c)
	}
}

// endIdle cancels a rehydration if no request waits for it.
func (w *remoteWrites) endIdle(c *rehydration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.waiters == 0 {
		w.endLocked(c)
	}
}

// close cancels all rehydrations and waits for them. It is called after the last request.
func (w *remoteWrites) close() {
	w.mu.Lock()
	w.closed = true
	for _, c := range w.byFile {
		w.endLocked(c)
	}
	w.mu.Unlock()
	w.running.Wait()
}

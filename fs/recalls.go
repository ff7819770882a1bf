package fs

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/tier"
)

// A recall brings the bytes of a remote file back for all requests that want to change it. Each request waits as long as it may. The recall goes on
// while one waits, and for a while after that: a caller that got EINTR repeats the change, and finds what was done meanwhile.
type recall struct {
	file     *tier.File
	began    time.Time
	ctx      context.Context // ends when no request needs the recall
	stop     context.CancelFunc
	done     chan struct{} // closed at the end
	err      error         // set before done is closed
	panicked any           // value of a panic, which the waiting requests repeat; set before done is closed

	// Guarded by recalls.mu.
	waiters   int
	idleTimer *time.Timer // runs while no request waits but one may come again
}

// errWaitLimit ends a wait because others may need a lock that the kernel holds meanwhile.
var errWaitLimit = errors.New("timed out waiting for the segment to be rehydrated")

// recallIdleLimit is how long a recall goes on while no request waits for it.
const recallIdleLimit = 30 * time.Second

// recalls holds the recalls that run. No other lock is taken while mu is held.
type recalls struct {
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
	byFile map[*tier.File]*recall // those that further requests can wait for
}

// recall waits until the bytes of a file are local, as long as the request may. The recall goes on if the request ends before.
func (f *fileSystem) recall(req *request, file *tier.File) error {
	if !needsRecall(file.State()) {
		return nil
	}
	return f.recalls.join(f.base, req, file)
}

// recallFor is recall for a WRITE. One of gathered bytes waits on as long as bytes come from the store.
func (f *fileSystem) recallFor(req *request, o *openFile) error {
	for before := int64(-1); ; {
		err := f.recall(req, o.file)
		if !req.gathered || !errors.Is(err, errWaitLimit) {
			return err
		}
		var st unix.Stat_t
		if statErr := unix.Fstat(o.fd, &st); statErr != nil || st.Blocks <= before {
			return err
		}
		before = st.Blocks
	}
}

// mutate calls [tier.File.Mutate] for a request, after a recall if the change needs the file's bytes.
func (f *fileSystem) mutate(req *request, file *tier.File, m tier.Mutation) (done func(), err error) {
	if m.Kind != tier.Attr && (m.Kind != tier.Truncate || m.Size != 0) {
		if err := f.recall(req, file); err != nil {
			return nil, err
		}
	}
	return file.Mutate(req, m)
}

// join waits for the recall of a file, and starts one if there is none. base is the context of the mount.
func (r *recalls) join(base context.Context, req *request, file *tier.File) error {
	if err := req.Err(); err != nil {
		return err
	}
	c := r.start(base, file)
	if c == nil {
		return context.Canceled
	}
	turn := time.NewTimer(req.waitLimit(time.Since(c.began)))
	defer turn.Stop()
	select {
	case <-c.done:
	case <-turn.C:
		r.stopWaiting(c, true)
		return errWaitLimit
	case <-req.Done():
		r.stopWaiting(c, errors.Is(req.Err(), context.DeadlineExceeded))
		return req.Err()
	}
	if c.panicked != nil {
		panic(c.panicked)
	}
	return c.err
}

// start returns the recall of a file, with one more waiter. It is nil after close.
func (r *recalls) start(base context.Context, file *tier.File) *recall {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	c := r.byFile[file]
	if c == nil {
		c = &recall{file: file, began: time.Now(), done: make(chan struct{})}
		c.ctx, c.stop = context.WithCancel(base)
		if r.byFile == nil {
			r.byFile = map[*tier.File]*recall{}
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

func (r *recalls) run(c *recall) {
	defer close(c.done)
	defer func() {
		c.panicked = recover()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.endLocked(c)
	}()
	done, err := c.file.Mutate(c.ctx, tier.Mutation{Kind: tier.Write})
	if c.err = err; err == nil {
		done()
	}
}

// endLocked stops a recall. No further request can wait for it. The caller holds mu.
func (r *recalls) endLocked(c *recall) {
	c.stop()
	if c.idleTimer != nil {
		c.idleTimer.Stop()
	}
	if r.byFile[c.file] == c {
		delete(r.byFile, c.file)
	}
}

// stopWaiting notes that a request waits no more. again means that its caller may repeat it.
func (r *recalls) stopWaiting(c *recall, again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.waiters--
	switch {
	case c.waiters > 0:
	case again:
		c.idleTimer = time.AfterFunc(recallIdleLimit, func() { r.endIdle(c) })
	default:
		r.endLocked(c)
	}
}

// endIdle ends a recall if no request waits for it.
func (r *recalls) endIdle(c *recall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.waiters == 0 {
		r.endLocked(c)
	}
}

// close ends all recalls and waits for them. No request comes any more.
func (r *recalls) close() {
	r.mu.Lock()
	r.closed = true
	for _, c := range r.byFile {
		r.endLocked(c)
	}
	r.mu.Unlock()
	r.running.Wait()
}

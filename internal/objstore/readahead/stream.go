package readahead

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"time"
)

const (
	// blockSize is the size of a buffered request. Smaller blocks need less memory for the same
	// rate, but more requests. With 30 ms and 80 MiB/s per request, a block takes 55 ms, so 16 blocks
	// yield 580 MiB/s.
	blockSize = 2 << 20
	// The window, in blocks, begins at minWindow and doubles whenever the consumer has to wait.
	minWindow, maxWindow = 4, 32
	// A block that takes longer than slowBlock halves the window. On a narrow link, the requests would
	// otherwise slow each other down until they time out.
	slowBlock = 2 * time.Second
	// An unbuffered request has twice the size of the previous one, up to maxUnbuffered. The stream
	// tries the budget again after each.
	maxUnbuffered = 64 << 20
)

// GetFunc is [objstore.Store.GetRange] for one object. It is called in parallel.
type GetFunc func(ctx context.Context, off, n int64) (io.ReadCloser, error)

// Open is like get(ctx, off, n), but reads ahead within a budget. If that is nil,
// it sends a single request. The reader returns all bytes before the first failure, and then that
// error. It is not safe for concurrent use. Its Close cancels the requests, and waits for them.
func Open(ctx context.Context, budget *Budget, get GetFunc, off, n int64) (io.ReadCloser, error) {
	if budget == nil || n <= blockSize {
		return get(ctx, off, n)
	}
	s := &stream{budget: budget, get: get, next: off, end: off + n, window: minWindow, unbuffered: blockSize}
	s.ctx, s.cancel = context.WithCancel(ctx)
	// The first response comes alone. It shows that the object is readable, and loads the table of
	// an encoded one.
	if err := s.requestUnbuffered(); err != nil {
		s.cancel()
		return nil, err
	}
	budget.addStreams(1)
	s.fillWindow()
	return s, nil
}

type stream struct {
	ctx    context.Context
	cancel context.CancelFunc
	budget *Budget
	get    GetFunc

	current    io.ReadCloser // a response body or a block; nil once err is set
	queue      []*block      // follow current
	next, end  int64         // the range that is not requested yet
	window     int           // the number of blocks to keep in the queue
	lastTook   time.Duration // the download of the last block that was read
	unbuffered int64         // the size of the next unbuffered request
	err        error         // that all further reads return
	closed     bool
}

func (s *stream) Read(p []byte) (n int, err error) {
	for n == 0 && len(p) > 0 && s.err == nil {
		n, err = s.current.Read(p)
		switch {
		case err == io.EOF && n == 0:
			s.closeCurrent()
			s.err = s.advance()
		case err != nil && err != io.EOF:
			s.closeCurrent()
			s.err = err
		}
	}
	return n, s.err
}

// advance makes the next block or response the current one, or returns io.EOF.
func (s *stream) advance() error {
	switch {
	case s.lastTook > slowBlock:
		s.window = max(s.window/2, minWindow)
	case s.lastTook > slowBlock/2: // twice the window could be too slow
	case len(s.queue) > 0 && !s.queue[0].arrived():
		s.window = min(2*s.window, maxWindow)
	}
	s.fillWindow()
	switch {
	case len(s.queue) > 0:
		s.current = s.queue[0]
		s.queue = s.queue[1:]
		return nil
	case s.next < s.end:
		return s.requestUnbuffered()
	}
	return io.EOF
}

func (s *stream) requestUnbuffered() error {
	n := min(s.unbuffered, s.end-s.next)
	body, err := s.get(s.ctx, s.next, n)
	if err != nil {
		return err
	}
	s.current = body
	s.next += n
	s.unbuffered = min(2*n, maxUnbuffered)
	return nil
}

// fillWindow requests as many blocks as the window and the budget allow.
func (s *stream) fillWindow() {
	limit := min(s.window, s.budget.share(len(s.queue)))
	for len(s.queue) < limit && s.next < s.end {
		if !s.budget.TryAcquire(blockSize) {
			return
		}
		n := min(blockSize, s.end-s.next)
		b := &block{budget: s.budget, done: make(chan struct{})}
		go b.download(s.ctx, s.get, s.next, n)
		s.queue = append(s.queue, b)
		s.next += n
	}
}

func (s *stream) closeCurrent() {
	if s.current != nil {
		_ = s.current.Close() // Read reports every failure that affects the bytes
		if b, ok := s.current.(*block); ok {
			s.lastTook = b.took
		}
		s.current = nil
	}
}

func (s *stream) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	s.err = fs.ErrClosed
	s.cancel()
	s.closeCurrent()
	for _, b := range s.queue {
		_ = b.Close() // never fails
	}
	s.budget.addStreams(-1)
	return nil
}

type buffer [blockSize]byte

// A block is a buffered response. It occupies blockSize bytes of the budget until it is closed.
type block struct {
	budget *Budget
	done   chan struct{} // closed when the fields below are set

	buffer  *buffer
	content bytes.Reader
	err     error // follows the content
	took    time.Duration
}

func (b *block) download(ctx context.Context, get GetFunc, off, n int64) {
	defer close(b.done)
	defer func(began time.Time) { b.took = time.Since(began) }(time.Now())
	b.buffer, _ = b.budget.buffers.Get().(*buffer)
	if b.buffer == nil {
		b.buffer = new(buffer)
	}
	body, err := get(ctx, off, n)
	if err != nil {
		b.err = err
		return
	}
	received, err := io.ReadFull(body, b.buffer[:n])
	b.content.Reset(b.buffer[:received])
	b.err = errors.Join(err, body.Close())
}

func (b *block) arrived() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

func (b *block) Read(p []byte) (int, error) {
	<-b.done
	if b.content.Len() == 0 && b.err != nil {
		return 0, b.err
	}
	return b.content.Read(p)
}

func (b *block) Close() error {
	<-b.done
	b.budget.buffers.Put(b.buffer)
	b.budget.Release(blockSize)
	return nil
}

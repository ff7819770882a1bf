package storeconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
)

// lazyStore is a store that could not be opened yet, for example because its settings name a file
// on an unavailable network file system. Each call tries to open the store, until an attempt
// succeeds. Opening may hang in the kernel, so a call waits only until its context ends.
type lazyStore struct {
	open   func(ctx context.Context) (objstore.Store, error)
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc

	mu      sync.Mutex     // guards the fields below; not held while opening
	store   objstore.Store // nil until it has been opened
	opening *opening       // nil unless an attempt is in flight
	closed  bool
}

// opening is one attempt to open the store. Concurrent calls share it.
type opening struct {
	done  chan struct{}
	store objstore.Store // set before done is closed, like err
	err   error
}

func newLazyStore(open func(ctx context.Context) (objstore.Store, error)) *lazyStore {
	l := &lazyStore{open: open}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

func (l *lazyStore) get(ctx context.Context) (objstore.Store, error) {
	l.mu.Lock()
	store := l.store
	o := l.opening
	switch {
	case store != nil || o != nil:
	case l.closed:
		l.mu.Unlock()
		return nil, fmt.Errorf("%w: the store is closed", objstore.ErrTransient)
	default:
		o = &opening{done: make(chan struct{})}
		l.opening = o
		go l.try(o)
	}
	l.mu.Unlock()
	if store != nil {
		return store, nil
	}
	select {
	case <-o.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("open the store: %w", context.Cause(ctx))
	}
	if o.err != nil {
		return nil, fmt.Errorf("%w: %w", objstore.ErrTransient, o.err)
	}
	return o.store, nil
}

// opened unwraps a lazyStore, and returns nil if it is not open yet. Any other store is returned
// unchanged.
func opened(s objstore.Store) objstore.Store {
	l, ok := s.(*lazyStore)
	if !ok {
		return s
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.store
}

// try opens the store. Close waits for it.
func (l *lazyStore) try(o *opening) {
	o.store, o.err = l.open(l.ctx)
	l.mu.Lock()
	late := l.closed && o.err == nil
	if o.err == nil && !late {
		l.store = o.store
	}
	l.opening = nil
	l.mu.Unlock()
	if late {
		_ = Close(o.store) // it was never used
		o.err = errors.New("the store is closed")
	}
	close(o.done)
}

// closeTimeout is how long Close waits for an attempt to open the store.
const closeTimeout = 2 * time.Second

// Close implements io.Closer. It waits at most closeTimeout for an attempt in flight, because an
// attempt that hangs in the kernel cannot be canceled and must not block the unmount.
func (l *lazyStore) Close() error {
	l.mu.Lock()
	l.closed = true
	o := l.opening
	l.mu.Unlock()
	l.cancel()
	if o != nil {
		wait := time.NewTimer(closeTimeout)
		defer wait.Stop()
		select {
		case <-o.done:
		case <-wait.C:
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.store == nil {
		return nil
	}
	return Close(l.store)
}

func (l *lazyStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	s, err := l.get(ctx)
	if err != nil {
		return objstore.PutResult{}, err
	}
	return s.Put(ctx, key, body, opts)
}

func (l *lazyStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	s, err := l.get(ctx)
	if err != nil {
		return nil, err
	}
	return s.GetRange(ctx, key, off, n)
}

func (l *lazyStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	s, err := l.get(ctx)
	if err != nil {
		return objstore.Info{}, err
	}
	return s.Head(ctx, key)
}

func (l *lazyStore) Delete(ctx context.Context, keys ...string) error {
	s, err := l.get(ctx)
	if err != nil {
		return err
	}
	return s.Delete(ctx, keys...)
}

func (l *lazyStore) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	s, err := l.get(ctx)
	if err != nil {
		return objstore.Page{}, err
	}
	return s.List(ctx, prefix, after, opts)
}

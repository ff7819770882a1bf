package dirstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"golang.org/x/sys/unix"
)

// ErrNotMounted reports that the path is missing or leads to a directory that is not the store,
// which means that the store's file system is not mounted. Such an error also wraps
// objstore.ErrTransient.
var ErrNotMounted = errors.New("not mounted yet")

// PathStore is a store that is addressed by path. Its file system may be mounted after the value is
// created, unmounted, or replaced. Each call looks up the directory again and checks that it is the
// store. If it is not, the call fails with [ErrNotMounted] without reading or writing the
// directory. Nothing stays open between calls, so the file system can be unmounted.
//
// The first Put into a directory checks that the file system can support a store (see New) and
// creates the sentinel file. Reads need neither step, so they work on a full or read-only disk.
//
// A lookup can hang in the kernel, for example on an unreachable network file system. A call waits
// for the lookup only until its context ends. Concurrent calls share a lookup, until that lookup
// has hung for so long that the file system may have been lazily unmounted and mounted again.
type PathStore struct {
	path     string
	validate func(Candidate) error

	preparing sync.Mutex // held while a directory is prepared for Puts
	prepared  directory  // the most recently prepared directory; guarded by preparing

	mu     sync.Mutex // guards the fields below
	next   *lookup    // the latest lookup while it is in flight, otherwise nil
	hung   int        // number of earlier lookups that are still in flight
	closed bool
}

// directory identifies a directory while its file system stays mounted.
type directory struct{ dev, ino uint64 }

// lookup is one resolution of the store's path. All calls that arrive while it is in flight share
// its result.
type lookup struct {
	began time.Time
	done  chan struct{}
	store *Store // store and err are set before done is closed
	err   error
	// users counts the calls that use or wait for the store, plus the lookup's own goroutine. It is
	// guarded by PathStore.mu.
	users int
}

var _ objstore.Store = (*PathStore)(nil)

// At returns the store at path. is returns nil for the intended directory, and otherwise the reason
// why the directory is not the store.
func At(path string, validate func(Candidate) error) *PathStore {
	return &PathStore{path: path, validate: validate}
}

// Check checks that the store is present. It returns the error that any other call would return.
func (p *PathStore) Check(ctx context.Context) error {
	v, err := p.enter(ctx)
	if err != nil {
		return err
	}
	p.leave(v)
	return nil
}

const (
	// lookupTimeout is how long a lookup may hang before the next call starts a new lookup. Each
	// hung lookup occupies a thread, so the timeout doubles with each, at most maxTimeoutDoublings
	// times.
	lookupTimeout       = 15 * time.Second
	maxTimeoutDoublings = 5
)

// enter opens the store. The caller must pass the result to leave.
func (p *PathStore) enter(ctx context.Context) (*lookup, error) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil, fmt.Errorf("%w: the store is closed", objstore.ErrTransient)
	}
	v := p.next
	if v != nil && time.Since(v.began) > lookupTimeout<<min(p.hung, maxTimeoutDoublings) {
		v = nil
		p.hung++
	}
	if v == nil {
		v = &lookup{began: time.Now(), done: make(chan struct{}), users: 1}
		p.next = v
		go p.resolve(v)
	}
	v.users++
	p.mu.Unlock()
	select {
	case <-v.done:
	case <-ctx.Done():
		p.leave(v)
		return nil, fmt.Errorf("store.fs.path: %s does not respond: %w", p.path, context.Cause(ctx))
	}
	if v.err != nil {
		p.leave(v)
		return nil, v.err
	}
	return v, nil
}

func (p *PathStore) leave(v *lookup) {
	p.mu.Lock()
	v.users--
	last := v.users == 0
	p.mu.Unlock()
	if last && v.store != nil {
		_ = v.store.Close() // only directories are open, so no data can be lost
	}
}

// resolve runs a lookup. Close waits for it.
func (p *PathStore) resolve(v *lookup) {
	v.store, v.err = p.find()
	p.mu.Lock()
	if p.next == v {
		p.next = nil
	} else {
		p.hung--
	}
	p.mu.Unlock()
	close(v.done)
	p.leave(v)
}

func (p *PathStore) find() (*Store, error) {
	fd, err := unix.Open(p.path, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == unix.ENOENT || err == unix.ENOTDIR {
		return nil, p.notMounted(errors.New("there is no such directory"))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: directory %s: %w", objstore.ErrTransient, p.path, err)
	}
	if err := p.validate(Candidate{fd}); err != nil {
		unix.Close(fd)
		return nil, p.notMounted(err)
	}
	return &Store{root: fd, tmp: -1}, nil
}

func (p *PathStore) notMounted(why error) error {
	return fmt.Errorf("%w: %s is %w: %w; mount the store's file system there", objstore.ErrTransient, p.path, ErrNotMounted, why)
}

// ready prepares the store that a lookup found for Puts.
func (p *PathStore) ready(v *lookup) error {
	p.preparing.Lock()
	defer p.preparing.Unlock()
	if v.store.tmp >= 0 {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(v.store.root, &st); err != nil {
		return err
	}
	now := directory{st.Dev, st.Ino}
	if now == p.prepared && (Candidate{v.store.root}).HasSentinel() {
		fd, err := unix.Openat(v.store.root, tmpDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err == nil {
			v.store.tmp = fd
			return nil
		}
	}
	if err := errors.Join(v.store.prepare(), v.store.writeSentinel()); err != nil {
		v.store.closeTmp()
		return err
	}
	p.prepared = now
	return nil
}

// closeTimeout is how long Close waits for a lookup.
const closeTimeout = 2 * time.Second

// Close implements io.Closer. It abandons a hung lookup after closeTimeout, because only the kernel
// can end that lookup.
func (p *PathStore) Close() error {
	p.mu.Lock()
	p.closed = true
	v := p.next
	p.mu.Unlock()
	if v != nil {
		wait := time.NewTimer(closeTimeout)
		defer wait.Stop()
		select {
		case <-v.done:
		case <-wait.C:
		}
	}
	return nil
}

// Put implements objstore.Store.
func (p *PathStore) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) (objstore.PutResult, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return objstore.PutResult{}, err
	}
	defer p.leave(v)
	if err := p.ready(v); err != nil {
		return objstore.PutResult{}, v.store.failure("put", key, err)
	}
	return v.store.Put(ctx, key, body, opts)
}

// GetRange implements objstore.Store.
func (p *PathStore) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return nil, err
	}
	r, err := v.store.GetRange(ctx, key, off, n)
	if err != nil {
		p.leave(v)
		return nil, err
	}
	return &pathStoreReader{ReadCloser: r, leave: sync.OnceFunc(func() { p.leave(v) })}, nil
}

// pathStoreReader is the body of an object. Closing it releases the store that it came from.
type pathStoreReader struct {
	io.ReadCloser
	leave func()
}

func (v *pathStoreReader) Close() error {
	defer v.leave()
	return v.ReadCloser.Close()
}

// Head implements objstore.Store.
func (p *PathStore) Head(ctx context.Context, key string) (objstore.Info, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return objstore.Info{}, err
	}
	defer p.leave(v)
	return v.store.Head(ctx, key)
}

// Delete implements objstore.Store.
func (p *PathStore) Delete(ctx context.Context, keys ...string) error {
	v, err := p.enter(ctx)
	if err != nil {
		return err
	}
	defer p.leave(v)
	return v.store.Delete(ctx, keys...)
}

// List implements objstore.Store.
func (p *PathStore) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return objstore.Page{}, err
	}
	defer p.leave(v)
	return v.store.List(ctx, prefix, after, opts)
}

package dirstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tierfs/tierfs/objstore"
	"golang.org/x/sys/unix"
)

// ErrNotMounted: the path leads to a directory that is not the store, or to none: the store's file system is not mounted. It comes
// with objstore.ErrTransient.
var ErrNotMounted = errors.New("not mounted yet")

// Place is the store at a path, wherever the path leads when a call comes. So its file system may be mounted later than the Place
// was made, may be unmounted, and another one may be mounted instead. Each call looks for the directory anew and asks whether it is
// the store; what is not is neither read nor written, and the call fails with [ErrNotMounted]. Between calls nothing is open, so that the file
// system can be unmounted.
//
// The first Put into a directory looks whether its file system can hold a store, see New, and gives it its sign. Reading needs neither: it works on a disk that
// is full or read-only.
//
// A look that hangs in the kernel, as with a network file system that is away, is waited for only as long as the call's context
// lives. Calls share a look, until it has hung for so long that the file system may have been taken away lazily and mounted anew.
type Place struct {
	path string
	is   func(Found) error

	preparing sync.Mutex // held while a directory is made ready for Puts
	prepared  directory  // guarded by preparing: the last one that was

	mu     sync.Mutex // guards what follows
	next   *visit     // the last look, while it is under way; else nil
	hung   int        // looks before that one that are still under way
	closed bool
}

// directory names a directory for as long as its file system is mounted.
type directory struct{ dev, ino uint64 }

// visit is a directory that was found to be the store, for all who came while it was looked for.
type visit struct {
	began time.Time
	done  chan struct{}
	store *Store // set, as err, before done is closed
	err   error
	users int // guarded by Place.mu: who uses the store or waits for it, the look itself included
}

var _ objstore.Store = (*Place)(nil)

// At returns the store at path. is says what keeps a directory from being the store, nil if it is the one that is meant.
func At(path string, is func(Found) error) *Place { return &Place{path: path, is: is} }

// Look reports whether the store is there: nil, or an error as a call would have it.
func (p *Place) Look(ctx context.Context) error {
	v, err := p.enter(ctx)
	if err != nil {
		return err
	}
	p.leave(v)
	return nil
}

const (
	// lookPatience is how long a look may hang before the next call begins another. Each one that hangs keeps a thread, so it
	// doubles with each, lookDoublings times at most.
	lookPatience  = 15 * time.Second
	lookDoublings = 5
)

// enter opens the store. Who gets a visit has to leave it.
func (p *Place) enter(ctx context.Context) (*visit, error) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return nil, fmt.Errorf("%w: the store is closed", objstore.ErrTransient)
	}
	v := p.next
	if v != nil && time.Since(v.began) > lookPatience<<min(p.hung, lookDoublings) {
		v = nil
		p.hung++
	}
	if v == nil {
		v = &visit{began: time.Now(), done: make(chan struct{}), users: 1}
		p.next = v
		go p.look(v)
	}
	v.users++
	p.mu.Unlock()
	select {
	case <-v.done:
	case <-ctx.Done():
		p.leave(v)
		return nil, fmt.Errorf("locate the store: %w", context.Cause(ctx))
	}
	if v.err != nil {
		p.leave(v)
		return nil, v.err
	}
	return v, nil
}

func (p *Place) leave(v *visit) {
	p.mu.Lock()
	v.users--
	last := v.users == 0
	p.mu.Unlock()
	if last && v.store != nil {
		_ = v.store.Close() // directories only: nothing can be lost
	}
}

// look finds the store. Close waits for it.
func (p *Place) look(v *visit) {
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

func (p *Place) find() (*Store, error) {
	fd, err := unix.Open(p.path, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == unix.ENOENT || err == unix.ENOTDIR {
		return nil, p.notMounted(errors.New("there is no such directory"))
	}
	if err != nil {
		return nil, fmt.Errorf("%w: directory %s: %w", objstore.ErrTransient, p.path, err)
	}
	if err := p.is(Found{fd}); err != nil {
		unix.Close(fd)
		return nil, p.notMounted(err)
	}
	return &Store{root: fd, tmp: -1}, nil
}

func (p *Place) notMounted(why error) error {
	return fmt.Errorf("%w: %s is %w: %w; mount the store's file system there", objstore.ErrTransient, p.path, ErrNotMounted, why)
}

// ready makes the store of a visit ready for Puts.
func (p *Place) ready(v *visit) error {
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
	if now == p.prepared && (Found{v.store.root}).Signed() {
		fd, err := unix.Openat(v.store.root, tmpDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err == nil {
			v.store.tmp = fd
			return nil
		}
	}
	if err := errors.Join(v.store.prepare(), v.store.sign()); err != nil {
		v.store.closeTmp()
		return err
	}
	p.prepared = now
	return nil
}

// closePatience is how long Close waits for a look.
const closePatience = 2 * time.Second

// Close implements io.Closer. A look that hangs is left alone after closePatience: nothing can end it but the kernel.
func (p *Place) Close() error {
	p.mu.Lock()
	p.closed = true
	v := p.next
	p.mu.Unlock()
	if v != nil {
		wait := time.NewTimer(closePatience)
		defer wait.Stop()
		select {
		case <-v.done:
		case <-wait.C:
		}
	}
	return nil
}

// Put implements objstore.Store.
func (p *Place) Put(ctx context.Context, key string, body objstore.Body, opts objstore.PutOptions) error {
	v, err := p.enter(ctx)
	if err != nil {
		return err
	}
	defer p.leave(v)
	if err := p.ready(v); err != nil {
		return v.store.failure("put", key, err)
	}
	return v.store.Put(ctx, key, body, opts)
}

// GetRange implements objstore.Store.
func (p *Place) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return nil, err
	}
	r, err := v.store.GetRange(ctx, key, off, n)
	if err != nil {
		p.leave(v)
		return nil, err
	}
	return &visitor{ReadCloser: r, leave: sync.OnceFunc(func() { p.leave(v) })}, nil
}

// visitor is the body of an object, with the store that it comes from.
type visitor struct {
	io.ReadCloser
	leave func()
}

func (v *visitor) Close() error {
	defer v.leave()
	return v.ReadCloser.Close()
}

// Head implements objstore.Store.
func (p *Place) Head(ctx context.Context, key string) (objstore.Info, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return objstore.Info{}, err
	}
	defer p.leave(v)
	return v.store.Head(ctx, key)
}

// Delete implements objstore.Store.
func (p *Place) Delete(ctx context.Context, keys ...string) error {
	v, err := p.enter(ctx)
	if err != nil {
		return err
	}
	defer p.leave(v)
	return v.store.Delete(ctx, keys...)
}

// List implements objstore.Store.
func (p *Place) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	v, err := p.enter(ctx)
	if err != nil {
		return objstore.Page{}, err
	}
	defer p.leave(v)
	return v.store.List(ctx, prefix, after)
}

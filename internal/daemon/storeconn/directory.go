package storeconn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/mountinfo"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

// storeVerifier checks that a directory is the store that has a volume's objects. The usual wrong
// directory is an empty mount point whose file system is not mounted.
type storeVerifier struct {
	backingFD     int    // descriptor of the backing directory, or NoVolume
	prefix        string // key prefix
	takeOwnership bool   // store.take_ownership is set

	mu      sync.Mutex // guards the fields below
	claimed bool       // the volume has written to its store
	dirs    []string   // the directories in the store that it wrote to
}

// directoryStore returns the directory store that the settings name. source is the descriptor of
// the volume's backing directory, or NoVolume.
func directoryStore(c *config.Config, backingFD int) *dirstore.PathStore {
	o := &storeVerifier{backingFD: backingFD, prefix: c.Store.Prefix, takeOwnership: c.Store.TakeOwnership}
	return dirstore.At(c.Store.FS.Path, o.check)
}

// check returns an error if a directory is not the volume's store. Once a volume has claimed its
// store, a directory without the volume's objects is the wrong one, even if it is signed as a
// tierfs store. Before the claim, only the signature can be checked.
func (o *storeVerifier) check(d dirstore.Candidate) error {
	if o.backingFD < 0 {
		return nil
	}
	claimed, dirs, err := o.load()
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(dirs, d.Has):
		return nil
	case claimed && !(o.takeOwnership && d.HasSentinel()):
		return errors.New("the directory has no objects of this volume")
	case !d.HasSentinel() && !d.WasOpened():
		return errors.New("the directory is not a tierfs store")
	}
	return nil
}

// load returns what the backing directory records about its store.
func (o *storeVerifier) load() (claimed bool, dirs []string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.claimed {
		o.dirs, o.claimed, err = backing.StoreDirs(o.backingFD, o.prefix)
	}
	return o.claimed, o.dirs, err
}

// initializeStore turns the directory that the settings name into a store. It is called at the
// first mount of a volume.
func initializeStore(ctx context.Context, c *config.Config) error {
	if err := c.CheckStore(); err != nil {
		return human.Usage(err)
	}
	if err := CheckFstab(c); err != nil {
		return err
	}
	_, err := unlessHung(ctx, c, accessTimeout, func() (any, error) {
		if err := dirstore.Initialise(c.Store.FS.Path); err != nil {
			return nil, fmt.Errorf("store.fs.path: %w", withRemedy(err))
		}
		return nil, nil
	})
	return err
}

// These limit the wait for a directory store: for the first access, which gets as long as the first
// request of a probe does in a bucket, and for a whole probe.
const (
	accessTimeout = 10 * time.Second
	probeTimeout  = time.Minute
)

// unlessHung returns the results of f, which accesses the store. If that is a directory, it abandons
// f after the timeout, because a context does not end a system call.
func unlessHung[T any](ctx context.Context, c *config.Config, timeout time.Duration, f func() (T, error)) (T, error) {
	if c.Store.Backend != "fs" {
		return f()
	}

	result, err := linux.AbandonAfter(ctx, timeout, f)
	if errors.Is(err, linux.ErrHung) {
		err = fmt.Errorf("%w: store.fs.path: %s %w; check its file system, and the server if it has one", objstore.ErrTransient, c.Store.FS.Path, err)
	}
	return result, err
}

// mountedStore is a store whose listings fail immediately if its file system is not mounted,
// instead of waiting for the mount.
type mountedStore struct {
	objstore.Store
	bare objstore.Store
}

func (p *mountedStore) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if err := CheckMounted(ctx, p.bare); err != nil {
		return objstore.Page{}, err
	}
	return p.Store.List(ctx, prefix, after, opts)
}

// CheckMounted returns an error if the store is a directory whose file system is not mounted.
func CheckMounted(ctx context.Context, s objstore.Store) error {
	if place, ok := s.(*dirstore.PathStore); ok {
		return place.Check(ctx)
	}
	return nil
}

// CheckFstab returns an error if /etc/fstab lists an unmounted file system at or above the
// directory of a directory store. The empty mount point would look like a new store. A volume that
// has been mounted before needs no such check, because it recognizes its own objects.
func CheckFstab(c *config.Config) error {
	path := c.Store.FS.Path
	point, err := mountinfo.Awaited(mountinfo.Fstab, path)
	if err != nil || point == "" {
		return err
	}
	return fmt.Errorf("store.fs.path: %s is %w: %s has a file system for %s; mount it first", path, dirstore.ErrNotMounted, mountinfo.Fstab, point)
}

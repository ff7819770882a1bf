package storeconn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/exitcode"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/dirstore"
)

// ownStore recognizes the directory that has a volume's objects. The wrong one is mostly the empty directory below a mount point.
type ownStore struct {
	source int    // descriptor of the volume's source; NoVolume if there is none
	prefix string // of keys
	take   bool   // store.take_ownership is set

	mu      sync.Mutex // guards what follows
	claimed bool       // the volume has put something into its store
	dirs    []string   // directories in the store that have it
}

// directoryStore returns the store in the directory of the settings. source is the descriptor of the volume's source, or NoVolume.
func directoryStore(c *config.Config, source int) *dirstore.Place {
	o := &ownStore{source: source, prefix: c.Store.Prefix, take: c.Store.TakeOwnership}
	return dirstore.At(c.Store.FS.Path, o.check)
}

// check returns an error if a directory is not the volume's store. A volume that has claimed its store has left objects there: a
// directory without them is another one, even if it has the sign of a store. Before that only the sign can be checked.
func (o *ownStore) check(d dirstore.Found) error {
	if o.source < 0 {
		return nil
	}
	claimed, dirs, err := o.load()
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(dirs, d.Has):
		return nil
	case claimed && !(o.take && d.Signed()):
		return errors.New("the directory has no objects of this volume")
	case !d.Signed() && !d.Tried():
		return errors.New("the directory is not a tierfs store")
	}
	return nil
}

// load returns what the source knows of its store.
func (o *ownStore) load() (claimed bool, dirs []string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.claimed {
		o.dirs, o.claimed, err = source.StoreDirs(o.source, o.prefix)
	}
	return o.claimed, o.dirs, err
}

// initialiseStore makes the directory of the settings a store. It is for the first mount of a volume.
func initialiseStore(c *config.Config) error {
	if err := c.CheckStore(); err != nil {
		return exitcode.Usage(err)
	}
	if err := CheckFstab(c); err != nil {
		return err
	}
	if err := dirstore.Initialise(c.Store.FS.Path); err != nil {
		return fmt.Errorf("store.fs.path: %w", withRemedy(err))
	}
	return nil
}

// mountedStore is a store whose listings fail at once if its file system is not mounted, instead of waiting for it.
type mountedStore struct {
	objstore.Store
	bare objstore.Store
}

func (p *mountedStore) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	if err := CheckMounted(ctx, p.bare); err != nil {
		return objstore.Page{}, err
	}
	return p.Store.List(ctx, prefix, after)
}

// CheckMounted returns an error if the store is a directory whose file system is not mounted.
func CheckMounted(ctx context.Context, s objstore.Store) error {
	if place, ok := s.(*dirstore.Place); ok {
		return place.Look(ctx)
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

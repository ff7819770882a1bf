package gc

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// guard is a store whose Delete and List fail with [ErrInUse] once a mount has claimed a removed
// volume or written a heartbeat. List is included because a release decides by a listing, and can be
// undone completely only before that.
//
// A request about a shared upload checks the volumes that use it, and the others if they have not
// been checked for [checkAllInterval]. Any other request checks all volumes.
type guard struct {
	objstore.Store
	all     []*claim
	users   map[string][]*claim // by the key directory of a shared upload
	foreign map[string]bool     // keys that are never deleted

	checkedAll atomic.Pointer[time.Time]
}

const checkAllInterval = time.Minute

func (g *guard) Delete(ctx context.Context, keys ...string) error {
	if keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return g.foreign[key] }); len(keys) == 0 {
		return nil
	}
	if err := g.check(ctx, keys...); err != nil {
		return err
	}
	return g.Store.Delete(ctx, keys...)
}

func (g *guard) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	if err := g.check(ctx, prefix); err != nil {
		return objstore.Page{}, err
	}
	return g.Store.List(ctx, prefix, after, opts)
}

// check checks the volumes that a request about some keys concerns.
func (g *guard) check(ctx context.Context, keys ...string) error {
	dir := path.Dir(keys[0])
	oneDir := !slices.ContainsFunc(keys, func(key string) bool { return path.Dir(key) != dir })
	began := time.Now()
	last := g.checkedAll.Load()
	if oneDir && g.users[dir] != nil && last != nil && began.Sub(*last) < checkAllInterval {
		return g.checkClaims(ctx, g.users[dir])
	}
	if err := g.checkClaims(ctx, g.all); err != nil {
		return err
	}
	g.checkedAll.Store(&began)
	return nil
}

func (g *guard) checkClaims(ctx context.Context, claims []*claim) error {
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(readers)
	for _, c := range claims {
		checks.Go(func() error {
			err := c.check(ctx, g.Store)
			if err != nil && c.volume != "" {
				return fmt.Errorf("%s: %w", c.volume, err)
			}
			return err
		})
	}
	return checks.Wait()
}

// claim has the objects that show who owns a volume, as the plan has found them.
type claim struct {
	volume                 string // its name, for errors; empty unless a cluster is removed
	ownerKey, heartbeatKey string // the latter is empty if the volume may be running
	owner, heartbeat       objstore.Info
}

// readClaim records the volume's owner object and, if silent is set, its heartbeat. changed reports
// whether either differs from what the catalog has read.
func readClaim(ctx context.Context, s objstore.Store, dir string, v *catalog.Volume, silent bool) (c *claim, changed bool, err error) {
	c = &claim{ownerKey: bucket.OwnerKey("", dir)}
	var b []byte
	c.owner, b, err = objstore.ReadSmall(ctx, s, c.ownerKey, bucket.MaxOwnerSize)
	if unlessUnreadable(err) != nil {
		return nil, false, err
	}
	if owner, err := bucket.ParseOwner(b); err == nil && owner != v.Owner {
		return c, true, nil
	}
	if !silent {
		return c, false, nil
	}
	c.heartbeatKey = bucket.HeartbeatKey("", dir, v.Owner.Epoch)
	var heartbeat bucket.Heartbeat
	c.heartbeat, heartbeat, err = readHeartbeat(ctx, s, c.heartbeatKey)
	remounted := v.Unmounted && !heartbeat.Unmounted
	return c, remounted || c.heartbeat.Modified.Sub(v.Heartbeat) > inFlight, err
}

func (c *claim) check(ctx context.Context, s objstore.Store) error {
	err := unchanged(ctx, s, c.ownerKey, c.owner, "a mount has just claimed the volume")
	if err != nil || c.heartbeatKey == "" {
		return err
	}
	return unchanged(ctx, s, c.heartbeatKey, c.heartbeat, "its mount has just written a heartbeat")
}

// unchanged fails if an object was written again. A missing object was deleted by gc.
func unchanged(ctx context.Context, s objstore.Store, key string, before objstore.Info, otherwise string) error {
	now, err := s.Head(ctx, key)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	case err == nil && (!now.Modified.Equal(before.Modified) || now.Size != before.Size):
		return fmt.Errorf("%w: %s", ErrInUse, otherwise)
	}
	return err
}

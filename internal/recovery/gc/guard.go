package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/objstore"
)

// guard is a store whose Delete and List fail with [ErrInUse] once a mount has claimed the volume or
// written a heartbeat. List is included because a release decides by a listing, and can be undone
// completely only before that.
type guard struct {
	objstore.Store
	ownerKey, heartbeatKey string // the latter is empty if the volume may be running
	owner, heartbeat       objstore.Info
	foreign                map[string]bool // keys that are never deleted
}

// Unwrap implements storevalue.Wrapper.
func (g *guard) Unwrap() objstore.Store { return g.Store }

// newGuard records the volume's owner object and, if silent is set, its heartbeat. changed reports
// whether either differs from what the catalog has read.
func newGuard(ctx context.Context, s objstore.Store, dir string, v *catalog.Volume, silent bool) (g *guard, changed bool, err error) {
	g = &guard{Store: s, ownerKey: storefmt.OwnerKey("", dir), foreign: map[string]bool{}}
	var b []byte
	g.owner, b, err = objread.Small(ctx, s, g.ownerKey, storefmt.MaxOwnerSize)
	if unlessUnreadable(err) != nil {
		return nil, false, err
	}
	if owner, err := storefmt.ParseOwner(b); err == nil && owner != v.Owner {
		return g, true, nil
	}
	if !silent {
		return g, false, nil
	}
	g.heartbeatKey = storefmt.HeartbeatKey("", dir, v.Owner.Epoch)
	var heartbeat storefmt.Heartbeat
	g.heartbeat, heartbeat, err = readHeartbeat(ctx, s, g.heartbeatKey)
	return g, v.Unmounted && !heartbeat.Unmounted || g.heartbeat.Modified.Sub(v.Heartbeat) > inFlight, err
}

func (g *guard) Delete(ctx context.Context, keys ...string) error {
	if keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return g.foreign[key] }); len(keys) == 0 {
		return nil
	}
	if err := g.check(ctx); err != nil {
		return err
	}
	return g.Store.Delete(ctx, keys...)
}

func (g *guard) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	if err := g.check(ctx); err != nil {
		return objstore.Page{}, err
	}
	return g.Store.List(ctx, prefix, after)
}

func (g *guard) check(ctx context.Context) error {
	if err := g.unchanged(ctx, g.ownerKey, g.owner, "a mount has just claimed the volume"); err != nil || g.heartbeatKey == "" {
		return err
	}
	return g.unchanged(ctx, g.heartbeatKey, g.heartbeat, "its mount has just written a heartbeat")
}

// unchanged fails if an object was written again. A missing object was deleted by gc.
func (g *guard) unchanged(ctx context.Context, key string, before objstore.Info, otherwise string) error {
	now, err := g.Head(ctx, key)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return nil
	case err == nil && (!now.Modified.Equal(before.Modified) || now.Size != before.Size):
		return fmt.Errorf("%w: %s", ErrInUse, otherwise)
	}
	return err
}

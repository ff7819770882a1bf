package share

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// relistBackoff is the delay before a stale listing is repeated.
const relistBackoff = time.Second

// Leave removes the volume from a group, and reports whether it was the last active member. If all
// members leave at the same time, at least one of them finds that it was the last. dir is the
// group's [GroupDir].
func (g *Group) Leave(ctx context.Context, dir string) (last bool, err error) {
	own := MemberKey(dir, g.Volume)
	if err := g.Store.Delete(ctx, own); err != nil {
		return false, err
	}
	others, err := g.members(ctx, dir)
	for err == nil && slices.ContainsFunc(others, func(o objstore.Info) bool { return o.Key == own }) {
		select {
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-time.After(relistBackoff):
		}
		others, err = g.members(ctx, dir)
	}
	if err != nil || len(others) == 0 {
		return err == nil, err
	}
	now, _, err := g.storeTime(ctx, dir)
	isActive := func(o objstore.Info) bool { return now.Sub(o.Modified) <= memberTimeout }
	return err == nil && !slices.ContainsFunc(others, isActive), err
}

// CleanUp deletes the remaining claims of a group. The last volume to leave calls it after
// releasing all its uploads. If the group contains anything other than claims, CleanUp deletes
// nothing and returns the first such key, because no member is left whose orphan sweep would find
// it.
func (g *Group) CleanUp(ctx context.Context, dir string) (left string, err error) {
	var claims []string
	for o, err := range bucket.PagerBelow(g.Store, dir).Objects(ctx) {
		if err != nil {
			return "", err
		}
		if k, ok := bucket.ParseSharedKey(dir, o.Key); !ok || k.Kind != bucket.KindClaim {
			return o.Key, nil
		}
		claims = append(claims, o.Key)
	}
	return "", g.delete(ctx, claims)
}

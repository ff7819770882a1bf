package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/schollz/progressbar/v3"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sweep"
	"github.com/tierfs/tierfs/objstore"
)

// goneShare is what a volume that is gone has together with others, and its release.
type goneShare struct {
	store     objstore.Store
	dir       string // of all shared objects
	releases  []share.Release
	deletions *share.Deletions // they stop when the volume comes back
}

// findShared looks for what a volume that is gone has together with others, and for what nobody needs any more.
func (p *program) findShared(ctx context.Context, c *config.Config, s objstore.Store, left *sweep.Remains) (goneShare, error) {
	group := &share.Group{Store: left.Guarded(), Volume: source.JoinKey(c.Store.Prefix, left.Volume)}
	found := goneShare{store: s, dir: source.JoinKey(sharePrefix(c), share.Dir), deletions: &share.Deletions{Group: group}}
	bar := p.progress("looking for shared objects", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	var err error
	found.releases, err = share.FindReleases(ctx, s, found.dir, group.Volume, func(n int64) { showProgress(bar, n, n+1) })
	if err = errors.Join(err, bar.Exit()); err != nil {
		return goneShare{}, fmt.Errorf("shared objects: %w", err)
	}
	return found, nil
}

// releaseShared gives up what findShared has found. An object that no other volume needs is deleted.
func (p *program) releaseShared(ctx context.Context, found goneShare) error {
	shared := found.deletions
	if err := share.Forget(ctx, shared.Group.Store, found.dir, shared.Group.Volume); err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	if len(found.releases) == 0 {
		return nil
	}
	for _, r := range found.releases {
		shared.Add(r)
	}
	deleted, err := shared.Finish(ctx, func(left int, next time.Time) {
		if left > 0 {
			fmt.Fprintf(p.stderr, "%s shared objects are needed by no other volume. One may be about to use them, so this goes on at %s.\n",
				humanize.Comma(int64(left)), next.Format(time.TimeOnly))
		}
	})
	if err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	fmt.Fprintf(p.stdout, "shared objects: %s deleted, all others are needed by other volumes\n", humanize.Comma(int64(deleted)))
	return nil
}

// holdAgain undoes releaseShared for a volume that has come back, as far as the objects are not deleted yet.
func (g goneShare) holdAgain(ctx context.Context) error {
	return g.deletions.Undo(ctx, g.store, g.releases)
}

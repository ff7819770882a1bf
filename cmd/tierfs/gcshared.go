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

// goneShare is what a volume that is gone has together with others.
type goneShare struct {
	store    objstore.Store
	volume   string // as in [share.Group]
	releases []share.Release
}

// findShared looks for what a volume that is gone has together with others, and for what nobody needs any more.
func (p *program) findShared(ctx context.Context, c *config.Config, s objstore.Store, volume string) (goneShare, error) {
	bar := p.progress("looking for shared objects", progressbar.OptionShowBytes(false), progressbar.OptionShowCount())
	all, err := share.FindReleases(ctx, s, source.JoinKey(sharePrefix(c), share.Dir), source.JoinKey(c.Store.Prefix, volume),
		func(n int64) { showProgress(bar, n, n+1) })
	if err = errors.Join(err, bar.Exit()); err != nil {
		return goneShare{}, fmt.Errorf("shared objects: %w", err)
	}
	return goneShare{s, source.JoinKey(c.Store.Prefix, volume), all}, nil
}

// releaseShared gives up what findShared has found. An object that no other volume needs is deleted. If the volume comes back meanwhile, it gets
// back what is not deleted by then.
func (p *program) releaseShared(ctx context.Context, c *config.Config, found goneShare, left *sweep.Remains) error {
	shared := &share.Deletions{Group: &share.Group{Store: left.Guarded(), Volume: found.volume}}
	for _, r := range found.releases {
		shared.Add(r)
	}
	if err := share.Forget(ctx, shared.Group.Store, source.JoinKey(sharePrefix(c), share.Dir), shared.Group.Volume); err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	if shared.Left() == 0 {
		return nil
	}
	deleted, err := shared.Finish(ctx, func(left int, next time.Time) {
		if left > 0 {
			fmt.Fprintf(p.stderr, "%s shared objects are needed by no other volume. One may be about to use them, so this goes on at %s.\n",
				humanize.Comma(int64(left)), next.Format(time.TimeOnly))
		}
	})
	if errors.Is(err, sweep.ErrLives) {
		if failed := shared.Undo(ctx, found.store, found.releases); failed != nil {
			return fmt.Errorf("shared objects: %w, and does not hold all of them any more (%w): run `tierfs rehydrate` on its mount at once", err, failed)
		}
	}
	if err != nil {
		return fmt.Errorf("shared objects: %w", err)
	}
	fmt.Fprintf(p.stdout, "shared objects: %s deleted, all others are needed by other volumes\n", humanize.Comma(int64(deleted)))
	return nil
}

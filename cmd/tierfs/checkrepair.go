package main

import (
	"context"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/check"
	"github.com/tierfs/tierfs/internal/source"
)

var errNothingRemote = errors.New("nothing was repaired: no segment is evicted, and the next `tierfs " +
	"mount` repairs the tierfs state in this directory automatically")

// repairer returns a check that first repairs what it can, while no daemon can serve the source. repaired is told of each repair.
func repairer(c *config.Config, repaired func(admin.Repair)) checkRun {
	return func(ctx context.Context, o check.Options, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error) {
		options := check.RepairOptions{
			Options: checkCalls(o, report, progress), Prefix: c.Store.Prefix, SharedDir: sharedDir(c, o.Rules, o.Root),
			Repaired: func(path, done string) { repaired(admin.Repair{Path: path, Done: done}) },
		}
		switch parked, err := source.Parked(o.Root); {
		case err != nil:
			return admin.CheckResult{}, err
		case parked && o.Deep: // the next mount would not notice damaged objects
			return checkResult(check.MarkDamaged(ctx, options))
		case parked: // the broker may be running on it
			return admin.CheckResult{}, errNothingRemote
		}
		lock, err := source.Lock(o.Root)
		switch {
		case errors.Is(err, fs.ErrNotExist): // the check says that there is nothing
			return runCheck(ctx, o, report, progress)
		case errors.Is(err, source.ErrServed):
			return admin.CheckResult{}, errors.New("another tierfs process is using this directory; `findmnt -t fuse.tierfs` shows its mount point, and `tierfs unmount` stops it")
		case err != nil:
			return admin.CheckResult{}, err
		}
		defer unix.Close(lock)
		return checkResult(check.Repair(ctx, options))
	}
}

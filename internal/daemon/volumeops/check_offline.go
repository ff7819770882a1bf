package volumeops

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/membership"
)

var errNothingRemote = errors.New("nothing was repaired: no segment is evicted, and the next `tierfs " +
	"mount` repairs the tierfs state in this directory automatically")

// repairer returns a check that first makes all possible repairs. It locks the backing directory,
// so that no daemon can serve it meanwhile, and calls repaired for each repair. The operator's
// decisions come first.
func repairer(c *config.Config, decisions []check.Decision, repaired func(admin.Repair)) checkRun {
	return func(ctx context.Context, o check.Options, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error) {
		options := check.RepairOptions{
			Options: withCallbacks(o, report, progress), Prefix: c.Store.Prefix, SharedDir: sharedDir(c, o.Rules, o.Root),
			Repaired: func(path, done string) { repaired(admin.Repair{Path: path, Done: done}) },
		}
		switch handedBack, err := backing.IsPacked(o.Root); {
		case err != nil:
			return admin.CheckResult{}, err
		case handedBack:
			return repairHandedBack(ctx, options, decisions, repaired)
		}
		lock, err := backing.Lock(o.Root)
		switch {
		case errors.Is(err, fs.ErrNotExist): // the check reports that there is no volume
			return Check(ctx, o, report, progress)
		case errors.Is(err, backing.ErrServed):
			return admin.CheckResult{}, errors.New("another tierfs process is using this directory; `findmnt -t fuse.tierfs` shows its mount point, and `tierfs unmount` stops it")
		case err != nil:
			return admin.CheckResult{}, err
		}
		defer unix.Close(lock)

		if err := decide(ctx, o, decisions, repaired); err != nil {
			return admin.CheckResult{}, err
		}
		return checkResult(check.Repair(ctx, options))
	}
}

// repairHandedBack makes only the repairs that the next mount would not make, because the broker may be
// running on the directory.
func repairHandedBack(ctx context.Context, o check.RepairOptions, decisions []check.Decision, repaired func(admin.Repair)) (admin.CheckResult, error) {
	if err := decide(ctx, o.Options, decisions, repaired); err != nil {
		return admin.CheckResult{}, err
	}
	damaged, err := check.RebuildPartitionFiles(ctx, o)

	switch {
	case err != nil:
		return admin.CheckResult{}, err
	case o.Deep:
		return checkResult(check.MarkDamaged(ctx, o))
	case damaged || len(decisions) > 0:
		return checkResult(check.Run(ctx, o.Options))
	}
	return admin.CheckResult{}, errNothingRemote
}

// decide calls [check.Decide] for each decision.
func decide(ctx context.Context, o check.Options, decisions []check.Decision, repaired func(admin.Repair)) error {
	for _, d := range decisions {
		done, err := check.Decide(ctx, o, d)
		if err != nil {
			return err
		}
		repaired(admin.Repair{Path: d.File, Done: done})
	}
	return nil
}

// offline checks an unmounted directory.
func (d DirectoryCheck) offline(ctx context.Context, c *config.Config, backingDir string) (result admin.CheckResult, err error) {
	if err := preflight.CheckDirectory(backingDir); err != nil {
		return result, err
	}
	root, err := unix.Open(backingDir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return result, fmt.Errorf("%s: %w", backingDir, err)
	}
	defer unix.Close(root)
	store, _, err := storeconn.Open(ctx, c, root, slog.New(slog.DiscardHandler))
	if err != nil {
		return result, err
	}
	defer func() { err = errors.Join(err, storeconn.Close(store)) }()
	if err := storeconn.CheckMounted(ctx, store); err != nil {
		return result, err
	}
	broker, err := backing.BrokerOf(root, settings.Layout(c), c.Mount.GenericQuietTime.Std())
	if err != nil {
		return result, fmt.Errorf("%s: %w", backingDir, err)
	}
	decorated, keys, err := storeconn.ForCommand(ctx, c, store, root)
	if err != nil {
		return result, err
	}
	defer keys.Close()
	run := Check
	if d.Repaired != nil {
		run = repairer(c, d.Decisions, d.Repaired)
	}
	o := check.Options{Root: root, Store: decorated, Location: locationOf(c), Rules: broker, Deep: d.Deep, MaxPerKind: d.Each}
	o.MissingKey = keys.Keyless(ctx)
	result, err = run(ctx, o, d.Report, d.Progress)
	if err != nil {
		return result, fmt.Errorf("%s: %w", backingDir, err)
	}
	return result, nil
}

// locationOf returns the location that a mount with these settings would record.
func locationOf(c *config.Config) *backing.Location {
	l := &backing.Location{URL: storeconn.URL(c), Prefix: c.Store.Prefix}
	if s := settings.Sharing(c); s.Group != "" {
		l.Shared = bucket.JoinKey(s.Prefix, bucket.SharedDir)
	}
	return l
}

// sharedDir returns the key prefix of the sharing group that the settings select for the volume, or
// "" if the volume shares nothing.
func sharedDir(c *config.Config, broker *layout.Broker, root int) string {
	group := settings.Sharing(c).Group
	if group == membership.ByCluster {
		if broker == nil {
			return ""
		}
		cluster := broker.Cluster(func(name string) ([]byte, error) { return disk.ReadSmallFile(root, name) })
		group = bucket.GroupOf(cluster)
	}
	if group == "" {
		return ""
	}
	return bucket.GroupDir(settings.SharePrefix(c), group)
}

// Package readonly runs `tierfs mount --read-only`: it opens the store, and serves package bucketfs
// with the settings. Such a mount has no supervisor and no control socket.
package readonly

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/fs/bucketfs"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/linux/cgroup"
	"github.com/tierfs/tierfs/internal/logging"
)

// Options returns the options that follow from the settings. Without cache.path, it creates a
// directory in the user's cache directory.
func Options(c *config.Config) bucketfs.Options {
	o := bucketfs.Options{Cache: settings.Cache(c), CacheParent: c.Cache.Path}
	if os.Geteuid() == 0 || c.Origin("mount.read_ahead").Source != config.FromDefault {
		o.ReadAhead = int64(c.Mount.ReadAhead)
	}
	if c.Origin("cache.path").Source == config.FromDefault {
		o.CacheParent = os.TempDir()
		if dir, err := os.UserCacheDir(); err == nil && os.MkdirAll(filepath.Join(dir, "tierfs"), 0o700) == nil {
			o.CacheParent = filepath.Join(dir, "tierfs")
		}
	}
	return o
}

// Serve mounts the store of the settings on point, and returns after the unmount. SIGHUP and the
// end of ctx unmount. Serve sets the log, the catalog and the location in o.
func Serve(ctx context.Context, c *config.Config, point string, o bucketfs.Options, stderr io.Writer) error {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(max(process.MinProcs, runtime.GOMAXPROCS(0)))
	}
	if !signal.Ignored(unix.SIGHUP) { // a closed terminal must not leave a dead mount
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, unix.SIGHUP)
		defer stop()
	}
	level := new(slog.LevelVar)
	logging.SetLevel(level, c)
	o.Log = logging.New(stderr, level)
	limits, err := cgroup.NewWatcher()
	if err != nil {
		o.Log.Warn("cannot read the memory limit of this process; with a low limit, set fetch.memory", "err", err)
	}
	return storeconn.With(ctx, c, storeconn.ReadOnly, func(s *bucket.Bucket, location string) error {
		o.Catalog = catalog.Options{Store: s, Prefix: c.Store.Prefix, SharePrefix: settings.SharePrefix(c)}
		o.Location = location
		o.Cache.Store = s
		settings.LimitCacheMemory(&o.Cache, s.ReadAhead(), c, limits, o.Log)
		err := bucketfs.Serve(ctx, point, o)
		if errors.Is(err, catalog.ErrNoVolumes) {
			return catalog.NoVolumesError(location, c.Store.Prefix)
		}
		return err
	})
}

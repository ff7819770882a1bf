package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/daemon/process"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// openCacheDir creates, opens and locks the cache's directory, before the mount covers its path.
func openCacheDir(c *config.Config, root int) (int, error) {
	fd, err := makeCacheDir(c, root)
	if err != nil {
		return -1, err
	}
	if err := claimCacheDir(c, fd); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// claimCacheDir locks a cache directory, because two caches in the same directory would delete each
// other's chunks. It refuses a directory that has another purpose.
func claimCacheDir(c *config.Config, fd int) error {
	if err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		setting := fmt.Sprintf("cache.path = %q", c.Cache.Path)
		if c.Cache.Path == filepath.Join(c.Mount.StateDir, "cache") {
			setting += ", the default for this mount.state_dir"
		}
		return fmt.Errorf("%s: another tierfs mount uses this cache directory; give each mount its own directory", setting)
	}
	if preflight.OwnCachePath(c) == "cache" {
		return nil
	}
	return preflight.CheckCacheContent(fd, c.Cache.Path)
}

func makeCacheDir(c *config.Config, root int) (int, error) {
	if relative := preflight.OwnCachePath(c); relative != "" {
		fd, err := makeDirs(root, ".tierfs/"+relative)
		if err != nil {
			return -1, fmt.Errorf("%s: %w", c.Cache.Path, err)
		}
		return fd, nil
	}
	if err := os.MkdirAll(c.Cache.Path, 0o700); err != nil {
		return -1, fmt.Errorf("cache.path: %w", err)
	}
	fd, err := unix.Open(c.Cache.Path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, &os.PathError{Op: "open cache.path", Path: c.Cache.Path, Err: err}
	}
	return fd, nil
}

// makeDirs opens a path beneath a directory without following symlinks, and creates what is missing.
func makeDirs(parent int, path string) (int, error) {
	name, rest, nested := strings.Cut(path, "/")
	dir, err := durable.Mkdir(parent, name, 0o700)
	if err != nil || !nested {
		return dir, err
	}
	defer unix.Close(dir)
	return makeDirs(dir, rest)
}

// cacheCheckInterval is the time between two checks of the cache directory.
const cacheCheckInterval = 5 * time.Second

// cacheDirWatcher keeps the cache's descriptor pointing at the directory that cache.path names.
type cacheDirWatcher struct {
	cfg    *config.Config
	root   int // the backing directory
	dir    int // the cache's descriptor
	keeper *supervisor.Keeper
	log    *slog.Logger
}

// run recreates the cache directory if it is removed. It switches the cache to another
// directory that appears at the same path, for example when a disk is mounted late.
func (w *cacheDirWatcher) run(ctx context.Context, interval time.Duration) {
	lastErr := ""
	for tick := time.Tick(interval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		moved, err := w.reopen()
		switch {
		case err != nil && err.Error() != lastErr:
			lastErr = err.Error()
			w.log.Warn("cannot use the directory at cache.path; if the previous one is gone, reads bypass the cache", "err", err)
		case moved:
			lastErr = ""
			w.log.Info("switched to a new cache directory", "cache.path", w.cfg.Cache.Path)
		}
	}
}

// reopen replaces the cache's directory descriptor if the directory was removed, or if its
// path now names another directory.
func (w *cacheDirWatcher) reopen() (moved bool, err error) {
	var has, named unix.Stat_t
	if err := unix.Fstat(w.dir, &has); err != nil {
		return false, err
	}
	at, mkdir, open := unix.AT_FDCWD, unix.Mkdirat, unix.Openat
	path := w.cfg.Cache.Path
	if relative := preflight.OwnCachePath(w.cfg); relative != "" { // the path leads into the mount
		at, mkdir, open = w.root, linux.Mkdir, linux.Open
		path = filepath.Join(".tierfs", relative)
	}
	err = unix.Fstatat(at, path, &named, 0)
	switch {
	case err == nil && named.Dev == has.Dev && named.Ino == has.Ino:
		return false, nil
	case err == unix.ENOENT && has.Nlink > 0: // the directory was renamed
		return false, nil
	case err == unix.ENOENT:
		err = mkdir(at, path, 0o700) // no parents: a disk may be missing there
	}
	if err != nil {
		return false, fmt.Errorf("cache.path %s: %w", w.cfg.Cache.Path, err)
	}
	next, err := open(at, path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, fmt.Errorf("cache.path %s: %w", w.cfg.Cache.Path, err)
	}
	defer unix.Close(next)
	if err := claimCacheDir(w.cfg, next); err != nil {
		return false, err
	}
	// The cache keeps its descriptor number, and downloads the missing chunks again.
	if err := unix.Dup3(next, w.dir, unix.O_CLOEXEC); err != nil {
		return false, fmt.Errorf("replace the cache directory: %w", err)
	}
	return true, w.keeper.Put(process.KeptCache, w.dir)
}

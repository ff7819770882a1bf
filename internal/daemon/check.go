package daemon

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/volume/ownership"
)

// Check returns the errors with which [Mount] would refuse the resolved settings. It takes the steps of
// Start that do not change the backing directory, which is open as root, and undoes them. The
// caller tests the store and Kafka.
func Check(c *config.Config, root int) []error {
	memory, err := findMemoryLimit(false, slog.New(slog.DiscardHandler))
	errs := []error{err, ownership.CheckIdentity(root, c.Store.Volume), tryCacheDir(c, root), admin.TryListen(c.Admin.Listen)}
	if c.Mount.Writes == writeback && err == nil {
		errs = append(errs, tryWriteback(root, memory.atStart))
	}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// tryCacheDir opens the cache directory, closes it, and removes the directories that it has created.
func tryCacheDir(c *config.Config, root int) error {
	if packed, _ := backing.IsPacked(root); packed && preflight.OwnCachePath(c) != "" { // the mount unpacks .tierfs first
		return nil
	}
	var missing []string
	for dir := c.Cache.Path; errors.Is(unix.Access(dir, unix.F_OK), unix.ENOENT); dir = filepath.Dir(dir) {
		missing = append(missing, dir)
	}
	if missing != nil && preflight.OwnCachePath(c) != "" {
		return nil
	}

	fd, err := openCacheDir(c, root)
	if err == nil {
		err = unix.Close(fd)
	}
	for _, dir := range missing {
		_ = unix.Rmdir(dir) // it may not have been created, or a mount may use it by now
	}
	return err
}

// tryWriteback returns an error if the host does not allow the write-back cache.
func tryWriteback(root int, memory int64) (err error) {
	why := hostObjection(root, preflight.SysReadOnly())
	if why == "" {
		_, why, err = dirtyCap(root, false, memory)
	}
	if why != "" {
		return noWriteback(why)
	}
	return err
}

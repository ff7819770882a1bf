package daemon

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/tierfs/tierfs/internal/config"
)

// warnOfCachePath logs a warning if the parent of the cache directory is missing, because that may
// mean that a disk is not mounted.
func warnOfCachePath(c *config.Config, log *slog.Logger) {
	if _, err := os.Stat(filepath.Dir(c.Cache.Path)); errors.Is(err, os.ErrNotExist) && ownCachePath(c) == "" {
		log.Warn("creating the missing parent directory of the cache; if a disk belongs there, mount it, and the cache moves to that disk", "cache.path", c.Cache.Path)
	}
}

// ownCachePath returns the cache's path relative to .tierfs in the backing directory, or "" if the
// cache is elsewhere.
func ownCachePath(c *config.Config) string {
	relative, ok := strings.CutPrefix(c.Cache.Path, filepath.Join(c.Mount.Source, ".tierfs")+"/")
	if !ok {
		return ""
	}
	return relative
}

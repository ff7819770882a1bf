package preflight

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/linux"

	"golang.org/x/sys/unix"
)

// These are the names and beginnings that every release of package chunkcache has used.
const (
	cacheTagFile     = "CACHEDIR.TAG"
	cacheTagText     = "Signature: 8a477f597d28d172789f06886806bc55\n# This directory holds copies of objects that tierfs"
	cacheAccessFile  = "access"
	cacheAccessMagic = "TIERFSAC"
	cacheChunksDir   = "chunks"
)

var cacheObjectDir = regexp.MustCompile(`^[0-9a-f]{32}-`)

// diskEntries are what an unused disk may have from its file system, its snapshots and quotas, its cloud
// or a provisioning tool. None of them needs a backup. Azure puts its warning on each temporary disk.
var diskEntries = []string{
	"lost+found", ".snapshot", ".snapshots", ".zfs", "aquota.user", "aquota.group",
	"DATALOSS_WARNING_README.txt", "swapfile", ".keep", ".gitkeep",
}

// CheckCacheContent fails unless a directory is a cache or is empty. The cache would delete the other
// files in chunks/, overwrite access, and tell backup programs to skip the whole directory.
func CheckCacheContent(dir int, path string) error {
	tag, _ := headOf(dir, cacheTagFile)
	access, _ := headOf(dir, cacheAccessFile)
	if strings.HasPrefix(tag, cacheTagText) || strings.HasPrefix(access, cacheAccessMagic) {
		return nil
	}

	// A cache lacks both files after a power failure, on a full disk, or if its directory was recreated.
	entries, err := linux.Entries(dir)
	if err != nil {
		return fmt.Errorf("cache.path = %q: %w", path, err)
	}
	for _, e := range entries {
		if !fitsCache(dir, e) {
			return fmt.Errorf("cache.path = %q: the directory is not a tierfs cache, and contains %q; name a new or empty directory", path, e.Name())
		}
	}
	return nil
}

// fitsCache reports whether a cache may have created an entry, or can safely be next to it.
func fitsCache(dir int, e fs.DirEntry) bool {
	switch name := e.Name(); name {
	case cacheTagFile:
		return true
	case cacheAccessFile, cacheAccessFile + ".part":
		head, ok := headOf(dir, name)
		isBlank := ok && strings.Trim(head, "\x00") == ""
		return isBlank || strings.HasPrefix(head, cacheAccessMagic)
	case cacheChunksDir:
		chunks, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return false
		}
		defer unix.Close(chunks)
		objects, err := linux.Entries(chunks)
		isForeign := func(e fs.DirEntry) bool { return !e.IsDir() || !cacheObjectDir.MatchString(e.Name()) }
		return err == nil && !slices.ContainsFunc(objects, isForeign)
	default: // `tierfs serve` and read-only mounts keep their caches below the same setting
		isOtherCache := strings.HasPrefix(strings.TrimPrefix(name, "."), "tierfs-read-only-")
		return isOtherCache || slices.Contains(diskEntries, name)
	}
}

// headOf returns the first 4 KiB of a regular file.
func headOf(dir int, name string) (head string, ok bool) {
	fd, err := linux.Open(dir, name, unix.O_RDONLY, 0)
	if err != nil {
		return "", false
	}
	defer unix.Close(fd)
	content, err := io.ReadAll(io.NewSectionReader(linux.Reader(fd), 0, 4<<10))
	return string(content), err == nil
}

// WarnOfCachePath logs a warning if the parent of the cache directory is missing, because that may
// mean that a disk is not mounted.
func WarnOfCachePath(c *config.Config, log *slog.Logger) {
	if _, err := os.Stat(filepath.Dir(c.Cache.Path)); errors.Is(err, os.ErrNotExist) && OwnCachePath(c) == "" {
		log.Warn("creating the missing parent directory of the cache; if a disk belongs there, mount it, and the cache moves to that disk", "cache.path", c.Cache.Path)
	}
}

// OwnCachePath returns the cache's path relative to .tierfs in the backing directory, or "" if the
// cache is elsewhere.
func OwnCachePath(c *config.Config) string {
	relative, ok := strings.CutPrefix(c.Cache.Path, filepath.Join(c.Mount.Source, ".tierfs")+"/")
	if !ok {
		return ""
	}
	return relative
}

package daemon

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/preflight"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// cacheWorld is a backing directory, and a cache.path elsewhere.
type cacheWorld struct {
	t    *testing.T
	cfg  config.Config
	root int
}

func newCacheWorld(t *testing.T) *cacheWorld {
	w := &cacheWorld{t: t}
	w.cfg.Mount.Source, w.cfg.Cache.Path = t.TempDir(), t.TempDir()
	root, err := os.Open(w.cfg.Mount.Source)
	w.must(err)
	t.Cleanup(func() { root.Close() })
	w.root = int(root.Fd())
	return w
}

func (w *cacheWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *cacheWorld) write(name, content string) {
	w.t.Helper()
	path := filepath.Join(w.cfg.Cache.Path, name)
	w.must(os.MkdirAll(filepath.Dir(path), 0o700))
	w.must(os.WriteFile(path, []byte(content), 0o600))
}

func (w *cacheWorld) tryOpen() error {
	fd, err := openCacheDir(&w.cfg, w.root)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

func (w *cacheWorld) watch() *cacheDirWatcher {
	fd, err := openCacheDir(&w.cfg, w.root)
	w.must(err)
	w.t.Cleanup(func() { unix.Close(fd) })
	return &cacheDirWatcher{cfg: &w.cfg, root: w.root, dir: fd}
}

func TestCachePathWithContent(t *testing.T) {
	const chunk = "chunks/0123456789abcdef0123456789abcdef-key/0.chunk"
	const releasedTag = "Signature: 8a477f597d28d172789f06886806bc55\n# This directory holds copies of objects that tierfs can fetch again.\n"
	for name, c := range map[string]struct {
		files   map[string]string
		refused string
	}{
		"empty":                   {},
		"a new file system":       {files: map[string]string{"lost+found/1": "x"}},
		"a disk of Azure":         {files: map[string]string{"DATALOSS_WARNING_README.txt": "x", "swapfile": "x"}},
		"snapshots and quotas":    {files: map[string]string{".snapshot/1": "x", ".zfs/1": "x", "aquota.user": "x", ".keep": ""}},
		"a released cache":        {files: map[string]string{"CACHEDIR.TAG": releasedTag, chunk: "x", "chunks/stray": "x", "notes": "x"}},
		"a recreated cache":       {files: map[string]string{chunk: "x", "access.part": "TIERFSAC"}},
		"after a power failure":   {files: map[string]string{"CACHEDIR.TAG": "", "access": "\x00\x00", chunk: ""}},
		"a read-only cache":       {files: map[string]string{"tierfs-read-only-1/access": "x"}},
		"other chunks":            {map[string]string{"chunks/000001": "x"}, "chunks"},
		"other chunk directories": {map[string]string{"chunks/ab/1": "x"}, "chunks"},
		"another access":          {map[string]string{"access": "GET /"}, "access"},
		"another program's cache": {map[string]string{"CACHEDIR.TAG": releasedTag[:44], "chunks/1": "x"}, "chunks"},
		"other files":             {map[string]string{"notes": "x"}, "notes"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCacheWorld(t)
			for name, content := range c.files {
				w.write(name, content)
			}
			switch err := w.tryOpen(); {
			case c.refused == "":
				w.must(err)
			case err == nil || !strings.Contains(err.Error(), "cache.path") || !strings.Contains(err.Error(), `contains "`+c.refused):
				t.Errorf("got %v, want a refusal because of %s", err, c.refused)
			}
		})
	}
}

// Each of the two files that the cache writes identifies its directory.
func TestCacheIsRecognized(t *testing.T) {
	for _, lost := range []string{"CACHEDIR.TAG", "access"} {
		synctest.Test(t, func(t *testing.T) {
			w := newCacheWorld(t)
			fd, err := openCacheDir(&w.cfg, w.root)
			w.must(err)
			defer unix.Close(fd)
			cache, err := chunkcache.New(chunkcache.Options{Dir: fd, Store: sim.New(sim.Options{}), Log: slog.New(slog.DiscardHandler)})
			w.must(err)
			synctest.Wait()
			w.must(cache.Close())

			w.write("notes", "x")
			w.must(os.Remove(filepath.Join(w.cfg.Cache.Path, lost)))
			w.must(preflight.CheckCacheContent(fd, w.cfg.Cache.Path))
		})
	}
}

func TestCacheDoesNotMoveToOtherContent(t *testing.T) {
	w := newCacheWorld(t)
	watcher := w.watch()
	w.must(os.Rename(w.cfg.Cache.Path, filepath.Join(t.TempDir(), "old")))
	w.write("chunks/000001", "x")
	if moved, err := watcher.reopen(); moved || err == nil {
		t.Errorf("moved: %v, %v", moved, err)
	}
}

func TestCacheInTheStateFollowsNoLink(t *testing.T) {
	for _, relative := range []string{"cache", "other/cache"} {
		w := newCacheWorld(t)
		state := filepath.Join(w.cfg.Mount.Source, ".tierfs")
		w.cfg.Cache.Path = filepath.Join(state, relative)
		watcher := w.watch()
		first, _, _ := strings.Cut(relative, "/")
		w.must(os.RemoveAll(filepath.Join(state, first)))
		w.must(os.Symlink(t.TempDir(), filepath.Join(state, first)))

		if moved, err := watcher.reopen(); moved || err == nil {
			t.Errorf("%s has moved: %v, %v", relative, moved, err)
		}
		if w.tryOpen() == nil {
			t.Errorf("%s was opened", relative)
		}
	}
}

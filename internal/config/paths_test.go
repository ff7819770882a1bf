package config

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// mountAt returns a backing directory, an unrelated directory, and a function that resolves the
// paths for a mount of the backing directory.
func mountAt(t *testing.T) (backingDir, elsewhere string, resolve func(change func(c *Config)) (*Config, error)) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	backingDir, elsewhere = filepath.Join(dir, "source"), filepath.Join(dir, "elsewhere")
	for _, d := range []string{backingDir, elsewhere} {
		if err := os.Mkdir(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return backingDir, elsewhere, func(change func(c *Config)) (*Config, error) {
		c := Default()
		c.Mount.Source = backingDir
		change(c)
		return c, c.Resolve()
	}
}

// Resolve derives the default paths from the backing directory, follows symlinks, and accepts safe
// locations.
func TestResolve(t *testing.T) {
	backingDir, elsewhere, resolve := mountAt(t)
	t.Run("defaults", func(t *testing.T) {
		c, err := resolve(func(*Config) {})
		if err != nil {
			t.Fatal(err)
		}
		if c.Mount.Mountpoint != backingDir || c.Mount.StateDir != backingDir+"/.tierfs" || c.Cache.Path != backingDir+"/.tierfs/cache" {
			t.Errorf("got %+v, cache in %s", c.Mount, c.Cache.Path)
		}
	})
	t.Run("by a link", func(t *testing.T) {
		link := filepath.Join(elsewhere, "link")
		if err := os.Symlink(backingDir, link); err != nil {
			t.Fatal(err)
		}
		c, err := resolve(func(c *Config) { c.Mount.Source, c.Cache.Path = link, link+"/.tierfs/chunks" })
		if err != nil {
			t.Fatal(err)
		}
		if c.Mount.Source != backingDir || c.Mount.Mountpoint != backingDir || c.Mount.StateDir != backingDir+"/.tierfs" {
			t.Errorf("got %+v", c.Mount)
		}
	})
	t.Run("no source", func(t *testing.T) {
		if _, err := resolve(func(c *Config) { c.Mount.Source = "" }); err == nil {
			t.Error("accepted")
		}
	})
	for name, change := range map[string]func(*Config){
		"cache elsewhere":          func(c *Config) { c.Cache.Path = elsewhere },
		"cache as a sibling":       func(c *Config) { c.Cache.Path = backingDir + "-cache" },
		"cache in the state":       func(c *Config) { c.Cache.Path = backingDir + "/.tierfs/chunks" },
		"store elsewhere":          func(c *Config) { c.Store.FS.Path = elsewhere + "/store" },
		"mount point is elsewhere": func(c *Config) { c.Mount.Mountpoint = elsewhere },
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := resolve(change); err != nil {
				t.Errorf("refused: %v", err)
			}
		})
	}
}

// A path that is relative, or is among the broker's files or inside the mount, is refused with a
// remedy.
func TestResolveRefuses(t *testing.T) {
	backingDir, elsewhere, resolve := mountAt(t)
	link := filepath.Join(elsewhere, "link")
	if err := os.Symlink(backingDir, link); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Config){
		"mount point in the source":   func(c *Config) { c.Mount.Mountpoint = backingDir + "/sub" },
		"cache in the source":         func(c *Config) { c.Cache.Path = backingDir + "/cache" },
		"cache in the mount point":    func(c *Config) { c.Mount.Mountpoint = elsewhere; c.Cache.Path = elsewhere + "/c" },
		"cache by a link":             func(c *Config) { c.Cache.Path = link + "/not/there" },
		"cache is the source":         func(c *Config) { c.Cache.Path = backingDir },
		"cache is relative":           func(c *Config) { c.Cache.Path = "cache" },
		"store in the source":         func(c *Config) { c.Store.FS.Path = backingDir + "/store" },
		"store in the state":          func(c *Config) { c.Store.FS.Path = backingDir + "/.tierfs/store" },
		"state in the source":         func(c *Config) { c.Mount.StateDir = backingDir + "/state" },
		"state dir in the mountpoint": func(c *Config) { c.Mount.Mountpoint = elsewhere; c.Mount.StateDir = elsewhere + "/s" },
	} {
		t.Run(name, func(t *testing.T) {
			_, err := resolve(change)
			var e *Error
			if !errors.As(err, &e) || e.Remedy == "" {
				t.Errorf("got %v, want an *Error with a remedy", err)
			}
		})
	}
}

//go:build nightly

package mount

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestRefusedMounts checks that an impossible mount reports the reason in one line, and leaves the
// backing directory and the store unchanged.
func TestRefusedMounts(t *testing.T) {
	t.Parallel()
	good, endpoint := fixture.S3Store(t)
	unused := "http://127.0.0.1:1"
	s3 := func(replace ...string) rig.Store {
		return rig.Store{Settings: strings.NewReplacer(replace...).Replace(good.Settings), Env: good.Env}
	}
	bucket := filepath.Base(good.Root)
	cases := []struct {
		name   string
		store  rig.Store
		source string   // empty for the correct directory
		says   []string // case-insensitive
	}{
		{name: "unknown key", store: s3("bucket =", "bukcet ="), says: []string{"bukcet", "tierfs.toml:"}},
		{name: "value that does not parse", store: rig.Store{Settings: good.Settings + "[cache]\nsize = \"4 parsecs\"\n"}, says: []string{"size", "parsecs"}},
		{name: "no store", says: []string{"store"}},
		{name: "unknown backend", store: rig.Store{Settings: "[store]\nbackend = \"tape\"\n"}, says: []string{"tape"}},
		{name: "missing bucket", store: s3(bucket, "no-such-bucket"), says: []string{"no-such-bucket"}},
		{name: "wrong access key", store: s3(s3test.AccessKey, "nobody"), says: []string{"key"}},
		{name: "wrong secret", store: rig.Store{Settings: good.Settings, Env: []string{"TIERFS_STORE_S3_SECRET_KEY=wrong"}}, says: []string{"secret"}},
		{name: "wrong region", store: s3(s3test.Region, "eu-north-7"), says: []string{"region"}},
		{name: "no server at the endpoint", store: s3(endpoint, unused), says: []string{"127.0.0.1:1"}},
		{name: "missing source", store: s3(), source: "nowhere", says: []string{"nowhere"}},
		{name: "source that is a file", store: s3(), source: "data/meta.properties", says: []string{"meta.properties"}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			d, root := bareDaemon(t, c.store)
			backingDir := filepath.Join(root, "data")
			before := everything(t, root)
			if c.source != "" {
				backingDir = filepath.Join(root, c.source)
			}
			refuses(t, d, []string{"mount", "--config", d.Config(), backingDir}, c.says...)
			fixture.Unchanged(t, before, everything(t, root))
			if left, err := good.Objects("tierfs/", ""); err != nil || len(left) > 0 {
				t.Errorf("the bucket contains %v (%v)", left, err)
			}
		})
	}
}

// TestRefusedBackingDir checks the same for a backing directory that is in use or already mounted.
func TestRefusedBackingDir(t *testing.T) {
	d, root := bareDaemon(t, fixture.FSStore(t))
	backingDir := filepath.Join(root, "data")
	mount := []string{"mount", "--config", d.Config(), backingDir}
	before := everything(t, root)
	t.Run("a regular file is open", func(t *testing.T) {
		file, err := os.Open(filepath.Join(backingDir, "t-0", "00000000000000000000.log"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		refuses(t, d, mount, fmt.Sprint(os.Getpid()), "mount.test")
		fixture.Unchanged(t, before, everything(t, root))
	})
	t.Run("it is mounted", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
		defer cancel()
		if err := d.Start(ctx); err != nil {
			t.Fatal(err)
		}
		r, err := d.Run(ctx, mount...)
		if err != nil || r.Code != 1 || strings.Count(r.Stderr, "\n") != 1 ||
			!strings.Contains(r.Stderr, "`tierfs upgrade "+backingDir+"`") || !strings.Contains(r.Stderr, "`tierfs unmount "+backingDir+"`") {
			t.Errorf("a second mount: %+v, %v", r, err)
		}
		if _, err := os.Stat(filepath.Join(backingDir, "meta.properties")); err != nil || !d.Process().Running() {
			t.Errorf("the first mount suffered: %v", err)
		}
	})
	t.Run("busy at the unmount", func(t *testing.T) { busyUnmount(t, d, backingDir) })
	t.Run("usage", func(t *testing.T) {
		for _, args := range [][]string{{"mount"}, {"mount", "--no-such-flag", backingDir}, {"nonsense"}} {
			r, err := d.Run(t.Context(), args...)
			if err != nil || r.Code != 2 || strings.TrimSpace(r.Stderr) == "" {
				t.Errorf("tierfs %v: %+v, %v", args, r, err)
			}
		}
	})
}

func busyUnmount(t *testing.T, d *daemon.Daemon, backingDir string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout())
	defer cancel()
	file, err := os.Open(filepath.Join(backingDir, "meta.properties"))
	if err != nil {
		t.Fatal(err)
	}
	r, err := d.Run(ctx, "unmount", backingDir)
	if err != nil || r.Code != 1 || !strings.Contains(r.Stderr, fmt.Sprint(os.Getpid())) {
		t.Errorf("unmount of a busy mount: %+v, %v", r, err)
	}
	if _, err := file.Stat(); err != nil || !d.Process().Running() {
		t.Errorf("the mount disappeared: %v", err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Do(ctx, "unmount", backingDir); err != nil {
		t.Error(err)
	}
	if mounted, err := daemon.Mounted(backingDir); err != nil || mounted {
		t.Errorf("still mounted after unmount: %v", err)
	}
}

// bareDaemon is a daemon without a broker, over a small directory that looks like one of Kafka's.
func bareDaemon(t *testing.T, store rig.Store) (*daemon.Daemon, string) {
	t.Helper()
	root := t.TempDir()
	backingDir := filepath.Join(root, "data")
	if err := os.MkdirAll(filepath.Join(backingDir, "t-0"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"meta.properties": "version=1\nnode.id=1\n", "t-0/00000000000000000000.log": "", "t-0/partition.metadata": "version: 0\n"} {
		if err := os.WriteFile(filepath.Join(backingDir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	d, err := daemon.New(daemon.Options{Binary: fixture.RaceBinaryFor(store), Dir: t.TempDir(), BackingDir: backingDir, Settings: store.Settings, Env: store.Env})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("tierfs:\n%s", d.Log().Tail(40))
		}
	})
	return d, root
}

// everything returns the type, size, time and mode of every file below dir.
func everything(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil {
			all[path] = fmt.Sprint(info.Mode(), info.Size(), info.ModTime().UnixNano())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

//go:build system

package brokeruser

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
)

const (
	root, owner, broker, stranger = 0, 1001, 1002, 1003

	watermarks = "replication-offset-checkpoint"
	meta       = "meta.properties"
	settings   = "runtime/current_config.toml"

	validWatermarks = "0\n1\norders 0 7\n"
	validMeta       = "#\n#Mon Jan 04\ncluster.id=abc\nnode.id=1\nversion=1\n"
	validSettings   = "[http]\nenabled = true\nmethods = [\n    \"GET\",\n]\n\n[tcp]\n"
)

type file struct {
	path, content string
	user          int
	mode          os.FileMode
}

func TestPrivateFiles(t *testing.T) {
	for name, c := range map[string]struct {
		files []file
		user  int // of a private file in a partition
		want  bool
	}{
		"the directory's owner":                      {nil, owner, true},
		"no evidence":                                {nil, broker, false},
		"a broker that is not the owner":             {[]file{{watermarks, validWatermarks, broker, 0o600}}, broker, true},
		"its umask was strict only in the past":      {[]file{{watermarks, validWatermarks, broker, 0o644}}, broker, true},
		"it has no partitions yet":                   {[]file{{watermarks, "", broker, 0o600}, {meta, validMeta, broker, 0o600}}, broker, true},
		"it runs as root":                            {[]file{{watermarks, validWatermarks, root, 0o640}, {meta, validMeta, owner, 0o644}}, root, true},
		"it runs as root, and has no partitions yet": {[]file{{"__cluster_metadata-0/quorum-state", `{"leaderId":1}`, root, 0o600}}, root, true},
		"Iggy is not the owner":                      {[]file{{settings, validSettings, broker, 0o600}}, broker, true},

		"root's file beside another broker":     {[]file{{watermarks, validWatermarks, broker, 0o600}}, root, false},
		"Iggy has once run as root":             {[]file{{settings, validSettings, root, 0o600}}, root, false},
		"a third user's file":                   {[]file{{watermarks, validWatermarks, broker, 0o600}}, stranger, false},
		"root has only formatted the directory": {[]file{{watermarks, validWatermarks, owner, 0o600}, {meta, validMeta, root, 0o600}}, root, false},
		"the checkpoints were emptied since":    {[]file{{watermarks, "", owner, 0o600}, {meta, validMeta, root, 0o600}}, root, false},
		"root has copied the checkpoint":        {[]file{{watermarks, validWatermarks, root, 0o644}}, root, false},
		"a secret has the checkpoint's name":    {[]file{{watermarks, "0\n1234\n", root, 0o600}}, root, false},
		"a secret has the name of the ids":      {[]file{{meta, "password=1234\n", root, 0o600}}, root, false},
		"a start file quotes the ids":           {[]file{{meta, "TIERFS\x00\nnode.id=1\n", root, 0o600}}, root, false},
		"a start file quotes Iggy's settings":   {[]file{{settings, "TIERFS\x00\n[tcp]\n", root, 0o600}}, root, false},
	} {
		for _, partition := range []string{".", "orders-0", "streams/1/topics/1/partitions/1"} {
			dir := t.TempDir()
			for _, f := range append(c.files, file{partition + "/segment", "records", c.user, 0o600}) {
				path := filepath.Join(dir, f.path)
				must(t, os.MkdirAll(filepath.Dir(path), 0o755))
				must(t, os.WriteFile(path, []byte(f.content), f.mode))
				must(t, os.Chown(path, f.user, f.user))
			}
			opened, err := os.Open(filepath.Join(dir, partition))
			must(t, err)
			must(t, opened.Chown(owner, owner))

			o, err := OwnerOf(int(opened.Fd()))
			must(t, err)
			_, err = o.ReadFile(int(opened.Fd()), "segment", 100)
			if (err == nil) != c.want || (err != nil && !errors.Is(err, linux.ErrPrivate)) {
				t.Errorf("%s, in %s: got %v", name, partition, err)
			}
			must(t, opened.Close())
		}
	}
}

// A directory that a root broker creates inherits the default ACL that the owner of its parent has set.
func TestDirectoryOfRoot(t *testing.T) {
	for mode, want := range map[os.FileMode]bool{0o755: true, 0o775: false, 0o757: false} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "segment"), []byte("secret"), 0o640))
		must(t, os.Chmod(dir, mode))
		opened, err := os.Open(dir)
		must(t, err)

		o, err := OwnerOf(int(opened.Fd()))
		must(t, err)
		if _, err := o.ReadFile(int(opened.Fd()), "segment", 100); (err == nil) != want {
			t.Errorf("in a directory with the mode %o: got %v", mode, err)
		}
		must(t, opened.Close())
	}
}

// A broker that runs as root has only this file until it writes its first checkpoint.
func TestIDsAreNoSecret(t *testing.T) {
	for content, want := range map[string]bool{validMeta: true, validMeta + "ssl.key.password=1234\n": false} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, meta), []byte(content), 0o600))
		opened, err := os.Open(dir)
		must(t, err)
		must(t, opened.Chown(owner, owner))

		o, err := OwnerOf(int(opened.Fd()))
		must(t, err)
		if _, err := o.ReadFile(int(opened.Fd()), meta, 100); (err == nil) != want {
			t.Errorf("%q: got %v", content, err)
		}
		must(t, opened.Close())
	}
}

// The directory's owner must not be able to pose as root with a checkpoint that root has left.
func TestCheckpointThatRootHasLeft(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, watermarks), []byte(validWatermarks), 0o600))
	must(t, os.Chtimes(filepath.Join(dir, watermarks), time.Time{}, time.Now().Add(-time.Hour)))
	must(t, os.WriteFile(filepath.Join(dir, "segment"), []byte("secret"), 0o600))
	must(t, os.Chtimes(filepath.Join(dir, "segment"), time.Time{}, time.Now().Add(-2*time.Hour)))
	opened, err := os.Open(dir)
	must(t, err)
	defer opened.Close()
	must(t, opened.Chown(owner, owner))

	o, err := OwnerOf(int(opened.Fd()))
	must(t, err)
	if _, err := o.ReadFile(int(opened.Fd()), "segment", 100); !errors.Is(err, linux.ErrPrivate) {
		t.Errorf("a file that arrived after root's last checkpoint: got %v", err)
	}

	// A broker without partitions rewrites only this checkpoint.
	must(t, os.WriteFile(filepath.Join(dir, "recovery-point-offset-checkpoint"), []byte("0\n0\n"), 0o600))
	if _, err := o.ReadFile(int(opened.Fd()), "segment", 100); err != nil {
		t.Errorf("while the broker runs as root: got %v", err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

package backing

import (
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// After every change, whether it succeeds or fails, the entries in memory equal those on disk.
func TestRegistryMatchesDisk(t *testing.T) {
	path := t.TempDir()
	dir, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	load := func() *Registry {
		r, err := LoadRegistry(int(dir.Fd()), func(name string, do func() error) error {
			if name == "fails" {
				return unix.EIO
			}
			return do()
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	a, b, damaged := marker.NewIncarnation(), marker.NewIncarnation(), marker.NewIncarnation()
	entry := func(inc marker.Incarnation, shared string) bucket.Registration {
		return bucket.Registration{Prefix: "p/" + inc.String(), Shared: shared}
	}
	if err := os.WriteFile(filepath.Join(path, damaged.String()), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := load()
	check := func(what string, err, want error, entries int) {
		t.Helper()
		if disk := load().All(); !errors.Is(err, want) || r.Len() != entries || !maps.Equal(r.All(), disk) {
			t.Errorf("%s: got %v, want %v and %d entries; memory has %v, disk has %v", what, err, want, entries, r.All(), disk)
		}
	}
	check("create", r.Create("", a, entry(a, "")), nil, 1)
	check("create again", r.Create("", a, entry(a, "x")), unix.EEXIST, 1)
	check("create over a damaged entry", r.Create("", damaged, entry(damaged, "")), unix.EEXIST, 1)
	check("replace", r.Put("", a, entry(a, "y")), nil, 1)
	check("failed put", r.Put("fails", b, entry(b, "")), unix.EIO, 1)
	check("put", r.Put("", b, entry(b, "")), nil, 2)
	check("failed remove", r.Remove("fails", b), unix.EIO, 2)
	check("remove", r.Remove("", b), nil, 1)
	if _, err := r.Key(marker.Marker{Incarnation: b}, bucket.LogSuffix); !errors.Is(err, ErrQuarantined) {
		t.Errorf("key of a removed incarnation: %v", err)
	}
	check("clear", r.Clear(""), nil, 0)
	if left, err := os.ReadDir(path); err != nil || len(left) > 0 {
		t.Errorf("after Clear: %v, %v", left, err)
	}
}

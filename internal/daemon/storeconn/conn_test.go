package storeconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/metrics"
)

// The last response decides whether the store counts as reachable. A canceled call changes nothing.
func TestObserve(t *testing.T) {
	a := &Conn{}
	if a.Reachable() == nil {
		t.Error("reachable before the first request")
	}
	for _, step := range []struct {
		err  error
		want bool
	}{
		{nil, true},
		{fmt.Errorf("put: %w", objstore.ErrTransient), false},
		{context.Canceled, false}, // is ignored
		{fmt.Errorf("head: %w", objstore.ErrNotFound), true},
		{objstore.ErrAuth, false},
		{objstore.ErrExists, true},
		{objstore.ErrThrottled, false},
		{objstore.ErrRange, true},
		{context.DeadlineExceeded, false},
		{nil, true},
	} {
		a.observe(step.err)
		if got := a.Reachable() == nil; got != step.want {
			t.Errorf("after %v: reachable is %v", step.err, got)
		}
	}
}

func fsStore(path string) *config.Config {
	c := config.Default()
	c.Store.Backend, c.Store.FS.Path = "fs", path
	return c
}

// volumeOf returns a volume that has put nothing into its store yet.
func volumeOf(t *testing.T, known, takeover bool) Volume {
	t.Helper()
	fd, err := unix.Open(t.TempDir(), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	return Volume{Root: fd, Known: known, Takeover: takeover}
}

// A first mount needs its store; a later mount or a takeover starts without it and probes
// it afterwards.
func TestConnect(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	dir := t.TempDir()
	t.Run("first mount", func(t *testing.T) {
		a, err := Connect(t.Context(), fsStore(dir), volumeOf(t, false, false), metrics.New(nil), log)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		if !a.Features().EnforcesChecksum || a.Reachable() != nil || a.Location != "fs:"+dir+"?prefix=tierfs" {
			t.Errorf("got %+v", a.Features())
		}
	})
	t.Run("first mount, no store", func(t *testing.T) {
		if _, err := Connect(t.Context(), fsStore(dir+"/none"), volumeOf(t, false, false), metrics.New(nil), log); err == nil {
			t.Error("opened")
		}
	})
	t.Run("later mount, the store comes later", func(t *testing.T) {
		path := filepath.Join(dir, "late")
		a, err := Connect(t.Context(), fsStore(path), volumeOf(t, true, false), metrics.New(nil), log)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		if err := a.probe(t.Context()); !errors.Is(err, objstore.ErrTransient) || a.Reachable() == nil {
			t.Errorf("got %v", err)
		}
		if err := errors.Join(os.Mkdir(path, 0o700), dirstore.Initialise(path)); err != nil {
			t.Fatal(err)
		}
		a.ProbeUntilReachable(t.Context())
		if a.Reachable() != nil || !a.Features().EnforcesChecksum {
			t.Errorf("got %v, %+v", a.Reachable(), a.Features())
		}
	})
	t.Run("takeover, a directory that may hang", func(t *testing.T) {
		path := t.TempDir()
		storeIDFile := filepath.Join(path, ".tierfs-store") // as an operator would create it
		if err := os.WriteFile(storeIDFile, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := Connect(t.Context(), fsStore(path), volumeOf(t, true, true), metrics.New(nil), log)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		for _, opened := range []bool{false, true} {
			if entries, err := os.ReadDir(path); err != nil || len(entries) > 1 != opened {
				t.Errorf("%v, %v; opened: want %v", entries, err, opened)
			}
			if err := a.probe(t.Context()); err != nil || a.Location != "fs:"+path+"?prefix=tierfs" {
				t.Errorf("%s: %v", a.Location, err)
			}
		}
	})
	t.Run("takeover, a file of the settings is gone", func(t *testing.T) {
		c := fsStore(dir)
		c.Store.Backend, c.Store.S3.Bucket, c.Store.S3.Region = "s3", "bucket", "us-east-1"
		c.Store.CAFile = dir + "/gone.pem"
		if _, err := Connect(t.Context(), c, volumeOf(t, true, false), metrics.New(nil), log); err == nil || !strings.Contains(err.Error(), "gone.pem") {
			t.Errorf("a mount: %v", err)
		}
		a, err := Connect(t.Context(), c, volumeOf(t, true, true), metrics.New(nil), log)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		if err := a.probe(t.Context()); err == nil || !strings.Contains(a.Reachable().Error(), "gone.pem") {
			t.Errorf("got %v, %v", err, a.Reachable())
		}
	})
	t.Run("probing ends with its context", func(t *testing.T) {
		a, err := Connect(t.Context(), fsStore(dir+"/none"), volumeOf(t, true, false), metrics.New(nil), log)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		a.ProbeUntilReachable(ctx)
	})
}

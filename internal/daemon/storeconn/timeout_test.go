package storeconn

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/upload"
)

// unreachableFor returns a store that responds only after an outage, and calls asked for each
// request.
func unreachableFor(outage time.Duration, onRequest func()) *sim.Store {
	s := sim.New(sim.Options{})
	began := time.Now()
	s.SetHook(func(context.Context, string, string) error {
		onRequest()
		if time.Since(began) < outage {
			return objstore.ErrTransient
		}
		return nil
	})
	return s
}

// A read that has been failing for a while retries soon after the outage ends.
func TestReadRetriesSoonAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		last := time.Now()
		s := newConn(unreachableFor(time.Minute, func() {
			if backoff := time.Since(last); backoff > maxReadBackoff {
				t.Errorf("a pause of %v", backoff)
			}
			last = time.Now()
		}), config.Default(), metrics.New(nil), slog.New(slog.DiscardHandler)).Store
		if _, err := s.List(t.Context(), "", "", objstore.ListOptions{}); err != nil {
			t.Error(err)
		}
		if waited := time.Since(last); waited > 0 {
			t.Errorf("it returned %v after the last try", waited)
		}
	})
}

// A check fails quickly if the store is unreachable.
func TestCheckFailsFast(t *testing.T) {
	path := t.TempDir()
	const incarnation = "101112131415161718191a1b1c1d1e1f"
	rec := marker.Marker{Start: 0, End: 9, Size: 100, UploadID: marker.NewUploadID()}
	var err error
	rec.Incarnation, err = marker.ParseIncarnation(incarnation)
	if err != nil {
		t.Fatal(err)
	}
	content := rec.Marshal()
	for name, b := range map[string][]byte{
		".tierfs/volume":                    []byte(`{"id":"0123456789abcdef0123456789abcdef","name":"v"}`),
		".tierfs/partitions/" + incarnation: []byte(`{"prefix":"p/v/t-0/` + incarnation + `"}`),
		"t-0/00000000000000000000.remote":   content[:],
	} {
		at := filepath.Join(path, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	root, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(root)
	synctest.Test(t, func(t *testing.T) {
		unreachable := unreachableFor(time.Hour, func() {})
		a := newConn(unreachable, config.Default(), metrics.New(nil), slog.New(slog.DiscardHandler))
		for what, store := range map[string]*bucket.Bucket{"mounted": a.Checks, "unmounted": bucket.Plain(FailFast(unreachable, nil, nil))} {
			began := time.Now()
			_, err := check.Run(t.Context(), check.Options{Root: root, Store: store, Report: func(check.Finding) {}, Progress: func(check.Progress) {}})
			if took := time.Since(began); !errors.Is(err, objstore.ErrTransient) || took > upload.StoreRetryTimeout {
				t.Errorf("%s: %v after %v", what, err, took)
			}
		}
	})
}

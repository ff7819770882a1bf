package admin

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

// TestRemovedSocket checks that a daemon becomes reachable again after its socket was removed from
// /run.
func TestRemovedSocket(t *testing.T) {
	var dir string
	s, c := start(t, &fake{status: status.Status{PID: 7}}, func(o *Options) { dir = o.RunDir })
	ctx, cancel := context.WithCancel(t.Context())
	kept := 0
	var keeping sync.WaitGroup
	keeping.Go(func() { s.KeepSocket(ctx, func(int) error { kept++; return nil }) })
	for _, path := range []string{SocketPath(dir, volume), filepath.Dir(SocketPath(dir, volume))} {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
		if status, err := c.Status(t.Context(), false); err != nil || status.PID != 7 {
			t.Errorf("without %s: %+v, %v", path, status, err)
		}
	}
	cancel()
	keeping.Wait()
	if kept != 2 {
		t.Errorf("%d sockets were kept for the next daemon", kept)
	}
}

// TestInterrupted checks that Ctrl-C is not reported as a failure of the daemon.
func TestInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	f := &fake{evict: func(ctx context.Context, progress func(EvictStep)) (EvictResult, error) {
		progress(EvictStep{})
		<-ctx.Done()
		return EvictResult{}, ctx.Err()
	}}
	_, c := start(t, f, nil)
	_, err := c.Evict(ctx, EvictRequest{}, func(EvictStep) { cancel() })
	if err == nil || err.Error() != "interrupted: context canceled" {
		t.Errorf("got %v", err)
	}
}

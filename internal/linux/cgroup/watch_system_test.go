//go:build system

package cgroup

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// A write to a real cgroup is noticed without polling.
func TestWatcherIsNotified(t *testing.T) {
	top, file := "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
	if _, err := os.Stat(filepath.Join(top, file)); err != nil {
		top, file = "/sys/fs/cgroup", "memory.max"
	}
	dir, err := os.MkdirTemp(top, "tierfs-test-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(dir)
	w := newWatcher(t)
	w.timeout = 24 * time.Hour
	write(t, w.groups, "4:memory:/"+filepath.Base(dir)+"\n0::/"+filepath.Base(dir)+"\n")
	write(t, filepath.Join(dir, file), "8M")

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	changes := make(chan MemoryLimit, 10)
	running.Go(func() { w.Run(ctx, func(l MemoryLimit) { changes <- l }) })
	<-changes // the first check
	write(t, filepath.Join(dir, file), "4M")
	if got := <-changes; got.Bytes != 4<<20 {
		t.Errorf("got %+v, want 4 MiB", got)
	}
}

package cgroup

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/mountinfo"
)

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func newWatcher(t *testing.T) *Watcher {
	t.Helper()
	w, err := NewWatcher()
	if err != nil {
		t.Fatal(err)
	}
	w.groups = filepath.Join(t.TempDir(), "cgroup")
	w.limit.Store(new(MemoryLimit))
	return w
}

// Polling finds a move, a changed limit and a removed limit, and reports each once.
func TestWatcherPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, top := newWatcher(t), t.TempDir()
		w.mounts = []mountinfo.Mount{{Type: "cgroup2", Point: top}}
		if err := os.Mkdir(top+"/a", 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, top+"/a/memory.max", "2000\n")
		write(t, w.groups, "0::/\n")
		changes := make(chan MemoryLimit, 10)
		go w.follow(t.Context(), func(l MemoryLimit) { changes <- l }, pollInterval, func() {})
		for _, step := range []struct {
			file, text string
			want       int64
		}{{w.groups, "0::/a\n", 2000}, {top + "/a/memory.max", "1000\n", 1000}, {w.groups, "0::/\n", 0}} {
			synctest.Wait()
			write(t, step.file, step.text)
			time.Sleep(3 * pollInterval)
			if n := len(changes); n != 1 || (<-changes).Bytes != step.want || w.Limit().Bytes != step.want {
				t.Fatalf("after %q: %d changes to %+v, want one to %d", step.text, n, w.Limit(), step.want)
			}
		}
	})
}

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

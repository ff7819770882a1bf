package cgroup

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/linux/mountinfo"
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

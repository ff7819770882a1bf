//go:build !race && nightly

package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestSharedMemoryLimit runs writers that outpace the disk in the same cgroup as tierfs, under the
// lowest memory limit. All writers finish, and no process is killed. As in a container, tierfs is
// not allowed to set PR_SET_IO_FLUSHER.
func TestSharedMemoryLimit(t *testing.T) {
	for _, writes := range []string{writeback, through} {
		t.Run(writes, func(t *testing.T) {
			w := newWorld(t, 1)
			group := newMemoryGroup(t, minMemory)
			group.mount(w, "--mount-writes", writes)
			group.write(w)
		})
	}
}

// TestMemoryLimitAfterStart: a limit also applies if the daemon is moved into its cgroup, or if it is
// lowered, after the mount. The writers finish, and the status says what is left to do.
func TestMemoryLimitAfterStart(t *testing.T) {
	const limit, high = 160 << 20, 4 << 30
	for name, impose := range map[string]func(*world) *memoryGroup{
		"moved": func(w *world) *memoryGroup {
			group := newMemoryGroup(w.t, limit)
			w.mount("--mount-writes", writeback)
			group.set(filepath.Join(group.dir, "cgroup.procs"), w.status().PID)
			return group
		},
		"lowered": func(w *world) *memoryGroup {
			group := newMemoryGroup(w.t, high)
			group.mount(w, "--mount-writes", writeback)
			group.set(group.limit, limit)
			return group
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			group := impose(w)
			w.daemon.await(t, "the memory limit has changed", 1)
			if out := w.run("status", w.backingDir).stdout; !strings.Contains(out, group.limit) || !strings.Contains(out, "tierfs reload --restart") {
				t.Errorf("the status does not warn:\n%s", out)
			}
			group.write(w)
		})
	}
}

//go:build nightly

package kernels

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// TestMemoryLimit runs many readers of evicted segments, and writers that are faster than the disk,
// under the same memory limit as tierfs. All of them must finish without an OOM kill.
func TestMemoryLimit(t *testing.T) {
	if os.Getenv(kernelsVar) == "" && os.Getenv(killsVar) == "" {
		t.Skip("it takes half a minute of a processor; use `make test-kernels`")
	}
	t.Parallel()
	const readers = 32
	batches, written := 125, 400 // of a segment, and MiB of each writer
	if os.Getenv(emulatedVar) != "" {
		batches, written = 32, 150 // still some MiB for each reader, and three times the limit from the writers
	}
	group := newMemoryGroup(t, 160<<20)
	m := newMountOf(t, group.wrap(t, binary), "auto")
	segments := slices.Sorted(maps.Keys(m.produceBatches("orders-0", readers+1, batches, 16000)))
	t.Log(m.tierfs("evict", "--all", m.backingDir))
	began := time.Now()
	var running []*exec.Cmd
	start := func(from, to string, more ...string) {
		cmd := group.command(append([]string{"dd", "if=" + from, "of=" + to, "bs=1M"}, more...)...)
		cmd.Stderr = new(bytes.Buffer)
		check(t, cmd.Start())
		running = append(running, cmd)
	}
	for _, path := range segments {
		check(t, rig.DropFile(path))
		start(path, "/dev/null")
	}
	for i := range 3 {
		start("/dev/zero", m.path(fmt.Sprint("writer-", i)), fmt.Sprint("count=", written))
	}
	for _, cmd := range running {
		if err := cmd.Wait(); err != nil {
			t.Errorf("%v: %v: %s", cmd.Args, err, cmd.Stderr)
		}
	}
	s, err := m.daemon.Status(m.ctx)
	check(t, err)
	t.Logf("%d readers and 3 writers in %v", len(segments), time.Since(began))
	if killed := group.killed(); killed != "0" || s.Takeovers > 0 {
		t.Errorf("the kernel has killed %s processes for memory; %d takeovers", killed, s.Takeovers)
	}
	check(t, m.daemon.Stop())
}

// When the kernel kills the daemon for lack of memory, an open file of the mount stays usable.
func TestOOMKill(t *testing.T) {
	t.Parallel()
	group := newMemoryGroup(t, 160<<20)
	if os.Getenv(groupKillVar) != "" {
		check(t, os.WriteFile(filepath.Join(group.dir, "memory.oom.group"), []byte("1"), 0))
	}
	m := newMountOf(t, group.wrap(t, binary), "auto")
	file, err := os.Create(m.path("open"))
	check(t, err)
	defer file.Close()
	pid, err := m.daemon.PID(daemon.Serves)
	check(t, err)
	check(t, os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte("1000"), 0)) // the kernel picks it before dd

	from := m.daemon.Log().Len()
	if group.command("dd", "if=/dev/zero", "of=/dev/null", "bs=1G", "count=1").Run() == nil {
		t.Fatal("dd did not run out of memory")
	}
	check(t, m.daemon.Log().Await(m.ctx, m.daemon.Process(), from, "took the mount over"))
	const text = "after the kill"
	_, err = file.WriteString(text)
	check(t, err)
	check(t, file.Close())
	m.readCold(m.path("open"), []byte(text))
	check(t, m.daemon.Stop())
}

// A memoryGroup is a cgroup with a memory limit.
type memoryGroup struct{ dir string }

func newMemoryGroup(t *testing.T, limit int) memoryGroup {
	t.Helper()
	created, err := child.NewMemoryGroup(limit)
	if err != nil {
		t.Skip(err)
	}

	t.Cleanup(func() { check(t, removeGroup(created.Dir)) })
	return memoryGroup{created.Dir}
}

const enterGroup = `echo $$ >"%s/cgroup.procs" && exec "$0" "$@"`

// command returns a command that runs in the group.
func (g memoryGroup) command(args ...string) *exec.Cmd {
	return exec.Command("sh", append([]string{"-c", fmt.Sprintf(enterGroup, g.dir)}, args...)...)
}

// wrap returns a program that runs another one in the group.
func (g memoryGroup) wrap(t *testing.T, program string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tierfs")
	text := "#!/bin/sh\n" + strings.Replace(fmt.Sprintf(enterGroup, g.dir), `"$0"`, program, 1) + "\n"
	check(t, os.WriteFile(path, []byte(text), 0o755))
	return path
}

// killed returns how many processes of the group the kernel has killed because there was no memory.
func (g memoryGroup) killed() string {
	for _, file := range []string{"memory.oom_control", "memory.events"} {
		text, err := os.ReadFile(filepath.Join(g.dir, file))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		for line := range strings.Lines(string(text)) {
			if count, ok := strings.CutPrefix(strings.TrimSpace(line), "oom_kill "); ok {
				return count
			}
		}
	}
	return "unknown"
}

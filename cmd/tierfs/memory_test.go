//go:build !race && system

package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// minMemory is the lowest memory limit, in bytes, under which tierfs mounts.
const minMemory = 96 << 20

// write runs three writers in the group that are faster than the disk, then unmounts and checks
// their files.
func (g *memoryGroup) write(w *world) {
	const writers, each = 3, 128 // MiB
	t := g.t
	g.rescue(w)
	var running []*exec.Cmd
	for i := range writers {
		cmd := g.command("dd", "if=/dev/zero", "of="+w.view(i), "bs=1M", fmt.Sprint("count=", each))
		cmd.Stderr = new(bytes.Buffer)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		running = append(running, cmd)
	}
	for _, cmd := range running {
		if err := cmd.Wait(); err != nil {
			t.Errorf("a writer: %v: %s", err, cmd.Stderr)
		}
	}
	if killed := g.killed(); killed != "0" {
		t.Errorf("the kernel has killed %s processes for memory", killed)
	}
	w.stop()
	for i := range writers {
		if info, err := os.Stat(w.view(i)); err != nil || info.Size() != each<<20 {
			t.Errorf("below: %v, %v", info, err)
		}
	}
}

// set writes a number into a file of the group.
func (g *memoryGroup) set(file string, value int) {
	g.t.Helper()
	if err := os.WriteFile(file, []byte(strconv.Itoa(value)), 0); err != nil {
		g.t.Fatal(err)
	}
}

// view returns the path of a writer's file.
func (w *world) view(writer int) string {
	return filepath.Join(w.backingDir, fmt.Sprintf("writer-%d", writer))
}

// TestLowMemoryLimit checks that a mount under too low a limit is refused, with an error that names
// the limit's file and the required limit.
func TestLowMemoryLimit(t *testing.T) {
	w := newWorld(t, 1)
	group := newMemoryGroup(t, minMemory-1<<20)
	group.launch(w)
	w.ended(1)
	text, _ := w.daemon.log()
	for _, word := range []string{human.Size(minMemory - 1<<20), group.limit, human.Size(minMemory)} {
		if !strings.Contains(text, word) {
			t.Errorf("%q is not in the error: %s", word, text)
		}
	}
}

// memoryGroup is a cgroup for one test.
type memoryGroup struct {
	t     *testing.T
	dir   string
	limit string // the file with the limit
}

// newMemoryGroup makes a group with a memory limit, and removes it when the test ends.
func newMemoryGroup(t *testing.T, limit int) *memoryGroup {
	t.Helper()
	created, err := child.NewMemoryGroup(limit)
	if err != nil {
		t.Skip(err)
	}

	g := &memoryGroup{t, created.Dir, created.Limit}
	t.Cleanup(g.remove)
	return g
}

func (g *memoryGroup) remove() {
	wait.Eventually(g.t, "the last process to leave "+g.dir, func() bool { return unix.Rmdir(g.dir) == nil })
}

// command returns a command that runs in the group, without CAP_SYS_RESOURCE.
func (g *memoryGroup) command(args ...string) *exec.Cmd {
	const script = `echo $$ >"$0/cgroup.procs" && exec setpriv --bounding-set=-sys_resource "$@"`
	return exec.Command("/bin/sh", append([]string{"-c", script, g.dir}, args...)...)
}

// launch starts `tierfs mount` in the group.
func (g *memoryGroup) launch(w *world, args ...string) {
	g.t.Helper()
	self, err := os.Executable()
	if err != nil {
		g.t.Fatal(err)
	}
	d := w.command(args...)
	inside := g.command(append([]string{self}, d.cmd.Args[1:]...)...)
	inside.Env, inside.Stderr = d.cmd.Env, d.cmd.Stderr
	d.cmd = inside
	w.launch(d)
}

func (g *memoryGroup) mount(w *world, args ...string) {
	g.t.Helper()
	g.launch(w, args...)
	w.daemon.await(g.t, "msg=mounted", 1)
}

// rescue frees processes that are still stuck after a timeout. It removes the limit, and later
// aborts the mount, because the processes cannot be killed otherwise.
func (g *memoryGroup) rescue(w *world) {
	stuck := time.AfterFunc(wait.Timeout(), func() {
		g.t.Errorf("writers and tierfs wait for each other; the limit is removed now: %v", os.WriteFile(g.limit, []byte("-1"), 0))
	})
	hopeless := time.AfterFunc(2*wait.Timeout(), func() {
		g.t.Errorf("they still wait; the mount is aborted now: %v", unix.Unmount(w.backingDir, unix.MNT_FORCE))
	})
	g.t.Cleanup(func() { stuck.Stop(); hopeless.Stop() })
}

// killed returns how many processes of the group the OOM killer has killed.
func (g *memoryGroup) killed() string {
	for _, name := range []string{"memory.oom_control", "memory.events"} {
		text, err := os.ReadFile(filepath.Join(g.dir, name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if _, count, ok := strings.Cut(string(text), "oom_kill "); ok {
			count, _, _ = strings.Cut(count, "\n")
			return count
		}
	}
	g.t.Error("the kernel does not say how many processes it has killed")
	return ""
}

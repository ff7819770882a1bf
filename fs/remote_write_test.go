//go:build system

package fs

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
	"github.com/tierfs/tierfs/metrics"
)

// inBothModes runs a test on a mount with the write-back cache, and on a mount without it.
func inBothModes(t *testing.T, test func(t *testing.T, mode func(*mountConfig))) {
	for name, writeback := range map[string]bool{"through": false, "writeback": true} {
		t.Run(name, func(t *testing.T) { test(t, func(c *mountConfig) { c.writeback = writeback }) })
	}
}

// A hungStore answers no request until it is told to.
type hungStore struct {
	requests atomic.Int32
	resume   func()
}

func (m *tieredMount) hang() *hungStore {
	over := make(chan struct{})
	h := &hungStore{resume: sync.OnceFunc(func() { close(over) })}
	m.store.SetHook(func(ctx context.Context, _, _ string) error {
		h.requests.Add(1)
		select {
		case <-over:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	m.t.Cleanup(h.resume)
	return h
}

// launched is a process, and a channel that gets its result.
type launched struct {
	*exec.Cmd
	ended chan error
}

func launch(t *testing.T, cmd *exec.Cmd) launched {
	t.Helper()
	cmd.Stderr = os.Stderr
	check(t, cmd.Start())
	l := launched{cmd, make(chan error, 1)}
	go func() { l.ended <- cmd.Wait() }()
	return l
}

// longestWait checks the promise that others wait for a writer for at most changeTimeout.
const longestWait = 5 * changeTimeout

// ends returns the result of the process. It fails the test if that takes longer than longestWait.
func (l launched) ends(t *testing.T) error {
	t.Helper()
	select {
	case err := <-l.ended:
		return err
	case <-time.After(longestWait):
		t.Errorf("%q is still there after %v", l.Args, longestWait)
		return nil
	}
}

// writeChild writes a text at an offset of a file and closes the file.
func writeChild(args []string) error {
	off, err := strconv.ParseInt(args[1], 10, 64)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(args[0], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if _, err := f.WriteAt([]byte(args[2]), off); err != nil {
		return err
	}
	return f.Close()
}

// writeMappedChild writes through a mapping, reports that, and syncs the mapping when it is told to.
func writeMappedChild(args []string) error {
	f, err := os.OpenFile(args[0], os.O_RDWR, 0)
	if err != nil {
		return err
	}
	mem, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	mem[0]++
	return unix.Msync(mem, unix.MS_SYNC)
}

// The kernel sends no GETATTR before a write through a mapping. While the WRITE waits for the
// store, other callers wait too, and no signal can interrupt them. The WRITE therefore times out,
// and the writer's msync returns the error.
func TestMappedWriteWhileStoreHangs(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode func(*mountConfig)) {
		m := tieredTest(t, mode, func(c *mountConfig) { c.fs.writebackTimeout = 500 * time.Millisecond })
		m.fill(1, 300000)
		path := m.path(segmentPath(0))
		if n := m.tierOut(); n != 1 {
			t.Fatalf("%d evicted", n)
		}
		check(t, command("cat", path).Run()) // the page is cached
		m.hang()
		writer := launch(t, child("write mapped", path))
		wait.Eventually(t, "the write", func() bool {
			r := m.server.fs.remote
			r.mu.Lock()
			defer r.mu.Unlock()
			return len(r.byFile) > 0
		})
		check(t, launch(t, command("sync", "-f", m.mnt)).ends(t))
		check(t, launch(t, command("rm", path)).ends(t))
		if err := writer.ends(t); err == nil {
			t.Error("the writer was not told")
		}
		if !strings.Contains(m.log.String(), "written data is lost") {
			t.Errorf("log: %s", m.log)
		}
	})
}

// openEvicted returns a mount with the write-back cache, and one evicted segment of size bytes that
// stays open for writing until the test ends.
func openEvicted(t *testing.T, size int) (m *tieredMount, path string, opened *os.File) {
	m = tieredTest(t, withWriteback)
	m.fill(1, size)
	path = m.path(segmentPath(0))
	opened, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	t.Cleanup(func() { opened.Close() })
	if n := m.tierOut(); n != 1 {
		t.Fatalf("%d evicted", n)
	}
	return m, path, opened
}

// Reading an evicted segment that is open for writing does not rehydrate it, although a read at the
// end of the file and a seek to the end may cause the same GETATTR as a write.
func TestReadRehydratesNothing(t *testing.T) {
	const size = 300000
	m, path, opened := openEvicted(t, size)
	before := m.count(metrics.OpGetAttr)
	for what, read := range map[string]func() (int64, error){
		"pread": func() (int64, error) {
			n, err := unix.Pread(int(opened.Fd()), make([]byte, 10), size-5)
			return int64(n), err
		},
		"lseek": func() (int64, error) {
			n, err := unix.Seek(int(opened.Fd()), 0, unix.SEEK_END)
			return n - size + 5, err
		},
	} {
		check(t, os.Chmod(path, 0o600)) // the kernel drops the attributes
		asked := m.count(metrics.OpGetAttr)
		if n, err := read(); n != 5 || err != nil {
			t.Errorf("%s: %d, %v", what, n, err)
		}
		if m.count(metrics.OpGetAttr) == asked {
			t.Errorf("%s: the kernel sent no request", what)
		}
	}
	t.Logf("%d GETATTRs", m.count(metrics.OpGetAttr)-before)
	if _, err := os.Stat(m.backing("t-0", "00000000000000000000.remote")); err != nil {
		t.Errorf("the segment is back: %v", err)
	}
	check(t, writeAt(path, 0, "x"))
	if _, err := os.Stat(m.backing("t-0", "00000000000000000000.log")); err != nil {
		t.Errorf("a write has not brought it back: %v", err)
	}
}

//go:build system

package fs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// A read that the store does not answer fails with EIO at its deadline. When the kernel repeats it,
// it fails at once.
func TestColdReadDeadline(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = time.Second })
	m.fill(1, 200000)
	path := m.path(segmentPath(0))
	m.tierOut()
	dropPages(t, path)
	m.store.SetHook(func(ctx context.Context, op, key string) error {
		<-ctx.Done()
		return ctx.Err()
	})
	defer m.store.SetHook(nil)
	began := time.Now()
	_, err := os.ReadFile(path)
	wantErrno(t, "read", err, unix.EIO)
	// The promise: FetchTimeout ends the read. The default of these tests is 10 s.
	if took := time.Since(began); took < 900*time.Millisecond || took > 8*time.Second {
		t.Errorf("it took %v", took)
	}
	if f := m.server.ReadFailures(); f.Reads < 2 || f.Last.Sub(f.Since) > 900*time.Millisecond {
		t.Errorf("%d READs have failed within %v", f.Reads, f.Last.Sub(f.Since))
	}
	if log := m.log.String(); !strings.Contains(log, "request failed") || !strings.Contains(log, "remote data is unavailable after 1s") {
		t.Errorf("log: %s", m.log)
	}
}

// A read of an archived object fails at once, and the log names the object and says what to do.
func TestReadArchived(t *testing.T) {
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = wait.Timeout() })
	m.fill(1, 200000)
	path := m.path(segmentPath(0))
	m.tierOut()
	dropPages(t, path)
	m.store.SetHook(func(_ context.Context, op, key string) error {
		return fmt.Errorf("%w: restore the object", objstore.ErrArchived)
	})
	defer m.store.SetHook(nil)
	began := time.Now()
	_, err := os.ReadFile(path)
	wantErrno(t, "read", err, unix.EIO)
	// The promise: the read does not wait for FetchTimeout.
	if took := time.Since(began); took > wait.Timeout()/2 {
		t.Errorf("it took %v", took)
	}
	for _, want := range []string{"request failed", m.store.Keys()[0], "in an archive storage class: restore the object"} {
		if !strings.Contains(m.log.String(), want) {
			t.Errorf("the log lacks %q: %s", want, m.log)
		}
	}
}

// A read that waits for the store without a limit ends when its process is killed, and by no other
// signal.
func TestKillColdReader(t *testing.T) {
	for name, noAsyncDirect := range map[string]bool{"the kernel reports signals": true, "it reports none": false} {
		t.Run(name, func(t *testing.T) { signalColdReaders(t, func(c *mountConfig) { c.fs.noAsyncDirect = noAsyncDirect }) })
	}
}

func signalColdReaders(t *testing.T, mode func(*mountConfig)) {
	m := tieredTest(t, mode, func(c *mountConfig) { c.options.FetchTimeout = -1 })
	m.fill(1, 200000)
	m.tierOut()
	dropPages(t, m.path(segmentPath(0)))
	var waiting atomic.Int32
	release := make(chan struct{})
	m.store.SetHook(func(ctx context.Context, op, key string) error {
		waiting.Add(1)
		select {
		case <-release:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	defer m.store.SetHook(nil)
	start := func() *exec.Cmd {
		// O_DIRECT, so that the reader itself waits for the answer and not the read-ahead.
		cmd := command("dd", "if="+m.path(segmentPath(0)), "of=/dev/null", "bs=4096", "count=1", "iflag=direct")
		check(t, cmd.Start())
		return cmd
	}
	victim, survivor := start(), start()
	wait.Eventually(t, "a fetch", func() bool { return waiting.Load() > 0 })
	for range 3 {
		check(t, survivor.Process.Signal(unix.SIGURG))
		check(t, victim.Process.Signal(unix.SIGURG))
		time.Sleep(50 * time.Millisecond)
	}
	check(t, victim.Process.Kill())
	dead := make(chan error, 1)
	go func() { dead <- victim.Wait() }()
	select {
	case err := <-dead:
		if err == nil {
			t.Error("the victim has read something")
		}
	case <-time.After(wait.Timeout()):
		t.Error("the victim does not die")
		close(release)
		<-dead
		return
	}
	close(release)
	check(t, survivor.Wait())
}

// The read-ahead of a killed reader still waits for the store. That does not delay an unmount, by
// any process.
func TestUnmountDuringColdRead(t *testing.T) {
	for name, unmount := range map[string]func(m *tieredMount) error{
		"by the server": func(m *tieredMount) error { return m.unmountAlone() },
		"by others":     func(m *tieredMount) error { return unix.Unmount(m.mnt, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = -1 })
			m.fill(1, 200000)
			m.tierOut()
			dropPages(t, m.path(segmentPath(0)))
			var waiting atomic.Int32
			m.store.SetHook(func(ctx context.Context, op, key string) error {
				waiting.Add(1)
				<-ctx.Done()
				return ctx.Err()
			})
			reader := command("cat", m.path(segmentPath(0)))
			check(t, reader.Start())
			wait.Eventually(t, "a fetch", func() bool { return waiting.Load() > 0 })
			check(t, reader.Process.Kill())
			_ = reader.Wait()
			wait.Eventually(t, "the mount is not busy", func() bool { return unmount(m) == nil })
			select {
			case <-m.server.Done():
			case <-time.After(wait.Timeout()):
				t.Error("the server does not end")
			}
		})
	}
}

// A process that has opened a segment for writing, and has written to none yet, is a starting
// broker: its reads wait beyond the deadline.
func TestColdReadDuringBrokerStartup(t *testing.T) {
	const deadline = 200 * time.Millisecond
	m := tieredTest(t, func(c *mountConfig) { c.options.FetchTimeout = deadline })
	m.fill(1, 200000)
	m.tierOut()
	path := m.path(segmentPath(0))
	dropPages(t, path)
	store := m.hang()
	read := "dd if=$0 of=/dev/null bs=4096 count=1 iflag=direct status=none"
	if err := launch(t, command("sh", "-c", read+" 2>/dev/null", path)).ends(t); err == nil {
		t.Fatal("a reader does not fail at the deadline")
	}
	broker := launch(t, command("sh", "-c", "exec 3<>$0; exec "+read, path))
	wait.Eventually(t, "the broker's read", func() bool { return m.cache.Stats().Waiting > 0 || len(broker.ended) > 0 })
	select {
	case err := <-broker.ended:
		t.Fatalf("a broker that starts does not wait: %v", err)
	case <-time.After(4 * deadline):
	}
	store.resume()
	check(t, <-broker.ended)
}

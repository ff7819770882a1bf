//go:build nightly

package takeover

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// catchUp waits until all messages sent so far are handled, because a process can exit before its
// last messages are read.
func (m *manager) catchUp() {
	m.t.Helper()
	closed, barrier, err := os.Pipe()
	if err != nil {
		m.t.Fatal(err)
	}
	defer closed.Close()
	_, _, err = m.socket.WriteMsgUnix([]byte("BARRIER=1"), unix.UnixRights(int(barrier.Fd())), &net.UnixAddr{Name: m.path, Net: "unixgram"})
	if err = errors.Join(err, barrier.Close()); err == nil {
		_, err = io.ReadAll(closed)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

// TestSystemd has the service manager keep the mount open. The daemon is the main process, its
// death causes only a pause, and a clean exit leaves nothing behind.
func TestSystemd(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "cold", "held")
	m := newManager(t)
	var process *child.Process
	starts := 0
	start := func() {
		t.Helper()
		cmd := m.command(nil, fixture.RaceBinary, "mount", "--config", p.Daemon.Config(), p.BackingDir)
		cmd.Stdout, cmd.Stderr = p.Daemon.Log(), p.Daemon.Log()
		var err error
		process, err = child.Start(cmd)
		p.Must(err)
		starts++
		m.await("READY=1", starts, process)
	}
	start()
	t.Cleanup(func() { p.Must(errors.Join(process.Kill(), detach(p.BackingDir))) })
	prober := fixture.StartProbe(t, p.View("probe"))
	for i := range uint64(5) {
		s := p.Status()
		if s.Supervisor.Kind != "systemd" || s.PID != process.PID() || s.Takeovers != i {
			t.Errorf("status says %+v", s)
		}
		p.Evict()
		p.VerifyAll()
		p.Must(process.Kill())
		start()
	}
	p.Must(p.Daemon.TakenOver(p.Ctx, 5))
	if _, err := p.Daemon.DoWith(p.Ctx, copyOf(t, fixture.RaceBinary), "upgrade", p.BackingDir); err != nil {
		t.Error(err)
	}
	if s := p.Status(); s.PID != process.PID() || s.Takeovers != 6 || s.Supervisor.Kind != "systemd" {
		t.Errorf("after the upgrade status says %+v", s)
	}
	p.VerifyAll()
	m.await("WATCHDOG=1", starts+2, process) // one at each start, one at the upgrade, and a periodic one
	seen, err := prober.Stop(p.Ctx)
	p.Must(err)
	t.Logf("probe: %d rounds, longest calls %v", seen.Rounds, seen.Longest)
	p.Must(process.Stop(60 * time.Second))
	p.Must(process.Err())
	m.catchUp()
	m.await("STOPPING=1", 1, process)
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.files) > 0 {
		t.Errorf("still kept are %v", m.files)
	}
	if mounted, err := daemon.Mounted(p.BackingDir); err != nil || mounted {
		t.Errorf("still mounted: %v", err)
	}
}

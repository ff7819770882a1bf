//go:build nightly

package takeover

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// TestSystemdClosesStore has the service manager close the descriptors of a running mount, as
// systemd does when it reloads a unit without FileDescriptorStoreMax. The daemon starts a
// supervisor and makes it the unit's main process, and the mount survives the daemon's death.
func TestSystemdClosesStore(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "cold", "held")
	m := newManager(t)
	cmd := m.command(nil, fixture.RaceBinary, "mount", "--config", p.Daemon.Config(), p.BackingDir)
	cmd.Stdout, cmd.Stderr = p.Daemon.Log(), p.Daemon.Log()
	process, err := child.Start(cmd)
	p.Must(err)
	t.Cleanup(func() { p.Must(errors.Join(detach(p.BackingDir), process.Kill())) })
	m.await("READY=1", 1, process)
	m.mu.Lock()
	if m.received["WATCHDOG=1"] == 0 {
		t.Error("no heartbeat preceded READY=1: the watchdog could fire right after an upgrade")
	}
	m.mu.Unlock()
	prober := fixture.StartProbe(t, p.View("probe"))

	m.mu.Lock()
	for name, f := range m.files {
		f.Close()
		delete(m.files, name)
	}
	m.mu.Unlock()
	m.await("WATCHDOG_USEC=0", 1, process)
	s := p.Status()
	if s.Supervisor.Kind != "process" {
		t.Fatalf("the supervisor is %+v", s.Supervisor)
	}
	m.await(fmt.Sprint("MAINPID=", s.Supervisor.PID), 1, process)

	p.Must(unix.Kill(s.PID, unix.SIGKILL))
	p.Must(p.Daemon.TakenOver(p.Ctx, 1))
	p.VerifyAll()
	_, err = prober.Stop(p.Ctx)
	p.Must(err)
	_, err = p.Daemon.Do(p.Ctx, "unmount", p.BackingDir)
	p.Must(err)
}

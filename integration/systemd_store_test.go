package integration

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
)

// TestSystemdClosesStore has the service manager close the descriptors of a running mount, as
// systemd does when it reloads a unit without FileDescriptorStoreMax. The daemon starts a
// supervisor and makes it the unit's main process, and the mount survives the daemon's death.
func TestSystemdClosesStore(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), "", "cold", "held")
	m := newManager(t)
	cmd := m.command(nil, checked, "mount", "--config", p.daemon.Config(), p.source)
	cmd.Stdout, cmd.Stderr = p.daemon.Log(), p.daemon.Log()
	process, err := child.Start(cmd)
	p.must(err)
	t.Cleanup(func() { p.must(errors.Join(detach(p.source), process.Kill())) })
	m.await("READY=1", 1, process)
	m.mu.Lock()
	if m.heard["WATCHDOG=1"] == 0 {
		t.Error("no heartbeat preceded READY=1: the watchdog could fire right after an upgrade")
	}
	m.mu.Unlock()
	prober := startProbe(t, p.view("probe"))

	m.mu.Lock()
	for name, f := range m.files {
		f.Close()
		delete(m.files, name)
	}
	m.mu.Unlock()
	m.await("WATCHDOG_USEC=0", 1, process)
	s := p.status()
	if s.Holder.Kind != "process" {
		t.Fatalf("the supervisor is %+v", s.Holder)
	}
	m.await(fmt.Sprint("MAINPID=", s.Holder.PID), 1, process)

	p.must(unix.Kill(s.PID, unix.SIGKILL))
	p.must(p.daemon.TakenOver(p.ctx, 1))
	p.allWhole()
	_, err = prober.stop(p.ctx)
	p.must(err)
	_, err = p.daemon.Do(p.ctx, "unmount", p.source)
	p.must(err)
}

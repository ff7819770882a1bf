//go:build nightly

package takeover

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/admin"
)

// TestKilledSupervisor kills the supervisor with SIGKILL. The mount survives and gets a new, fully
// functional supervisor.
func TestKilledSupervisor(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "cold", "held")
	p.Mount()
	p.Evict()
	first := p.Status()
	for i := range uint64(3) {
		supervisor, err := p.Daemon.KillRole(daemon.Supervisor)
		p.Must(err)
		p.Eventually("another supervisor", func() bool {
			s := p.Status()
			return s.Supervisor.Kind == "process" && s.Supervisor.PID != supervisor
		})
		if s := p.Status(); s.Takeovers != i {
			t.Errorf("%d takeovers, should be %d", s.Takeovers, i)
		}
		p.VerifyAll()
		_, err = p.Daemon.KillRole(daemon.Serves)
		p.Must(err)
		p.Must(p.Daemon.TakenOver(p.Ctx, i+1))
		p.VerifyAll()
	}
	p.AwaitOwner() // a successor serves before it has claimed the volume
	if s := p.Status(); s.PID == first.PID || s.Volume != first.Volume || !s.Owner {
		t.Errorf("status says %+v", s)
	}
	_, err := p.Daemon.Do(p.Ctx, "unmount", p.BackingDir)
	p.Must(err)
	if left := p.Daemon.Processes(); len(left) > 0 {
		t.Errorf("after the unmount run %v", left)
	}
	// The first supervisor counts as running until its successors have closed its output.
	p.Eventually("the end of the output", func() bool { return !p.Daemon.Process().Running() })
}

// TestRefusedUpgrade checks that a binary that cannot take over changes nothing.
func TestRefusedUpgrade(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "cold")
	p.Mount()
	before := p.Status()
	for name, script := range map[string]string{
		"fails":     "#!/bin/sh\necho cannot do that >&2\nexit 1\n",
		"is broken": "\x7fELF, but not really",
		// This binary passes the check and then fails the takeover.
		"dies": "#!/bin/sh\n[ \"$2\" = --check ] && exit 0\nexit 3\n",
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "tierfs")
			p.Must(os.WriteFile(path, []byte(script), 0o755))
			client, _, err := admin.Connect(admin.RunDir, p.BackingDir)
			p.Must(err)
			err = client.Upgrade(p.Ctx, admin.UpgradeRequest{Binary: path})
			if name != "dies" && err == nil {
				t.Error("accepted")
			}
			p.VerifyAll()
			if after := p.Status(); after.Binary != before.Binary {
				t.Errorf("%s serves", after.Binary)
			}
		})
	}
	p.Stop()
}

//go:build nightly

package takeover

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/child"
)

// TestSystemdGivesUp has the service manager keep a mount that no daemon can take over. The next
// start aborts that mount, which fails the blocked calls, and mounts again.
func TestSystemdGivesUp(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "cold", "held")
	m := newManager(t)
	var process *child.Process
	start := func(ready int) {
		t.Helper()
		cmd := m.command(nil, fixture.RaceBinary, "mount", "--config", p.Daemon.Config(), p.BackingDir)
		cmd.Stdout, cmd.Stderr = p.Daemon.Log(), p.Daemon.Log()
		var err error
		process, err = child.Start(cmd)
		p.Must(err)
		m.await("READY=1", ready, process)
	}
	start(1)
	t.Cleanup(func() { p.Must(process.Kill()); p.Must(detach(p.BackingDir)) })
	open, err := os.Open(p.View("held-0"))
	p.Must(err)
	defer open.Close()
	p.Must(process.Kill())
	m.mu.Lock()
	_, err = m.files["table"].WriteAt([]byte("\xe7"), 8) // another version
	m.mu.Unlock()
	p.Must(err)
	waiting := make(chan error, 1)
	go func() {
		var st unix.Statfs_t
		waiting <- unix.Statfs(p.BackingDir, &st)
	}()
	start(2)
	mustReturn(p, "the waiting call", func() error {
		if err := <-waiting; !dead(err) {
			t.Errorf("the call that waited for the mount got %v", err)
		}
		return nil
	})
	if _, err := open.Readdirnames(1); !dead(err) {
		t.Errorf("an open directory returned %v", err)
	}
	if text := p.Daemon.Log().Text(); !strings.Contains(text, "the takeover failed, so tierfs recreates the mount") {
		t.Error("the log does not say why")
	}
	p.VerifyAll()
	p.Must(process.Stop(60 * time.Second))
	p.Must(process.Err())
}

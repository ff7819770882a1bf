package integration

import (
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
)

// TestSystemdGivesUp has the service manager keep a mount that no daemon can take over. The next
// start aborts that mount, which fails the blocked calls, and mounts again.
func TestSystemdGivesUp(t *testing.T) {
	t.Parallel()
	p := newPlain(t, fsStore(t), "", "cold", "held")
	m := newManager(t)
	var process *child.Process
	start := func(ready int) {
		t.Helper()
		cmd := m.command(nil, checked, "mount", "--config", p.daemon.Config(), p.source)
		cmd.Stdout, cmd.Stderr = p.daemon.Log(), p.daemon.Log()
		var err error
		process, err = child.Start(cmd)
		p.must(err)
		m.await("READY=1", ready, process)
	}
	start(1)
	t.Cleanup(func() { p.must(process.Kill()); p.must(detach(p.source)) })
	open, err := os.Open(p.view("held-0"))
	p.must(err)
	defer open.Close()
	p.must(process.Kill())
	m.mu.Lock()
	_, err = m.files["table"].WriteAt([]byte("\xe7"), 8) // another version
	m.mu.Unlock()
	p.must(err)
	waiting := make(chan error, 1)
	go func() {
		var st unix.Statfs_t
		waiting <- unix.Statfs(p.source, &st)
	}()
	start(2)
	p.within("who waited", func() error {
		if err := <-waiting; !dead(err) {
			t.Errorf("who waited for the mount got %v", err)
		}
		return nil
	})
	if _, err := open.Readdirnames(1); !dead(err) {
		t.Errorf("who had something open got %v", err)
	}
	if text := p.daemon.Log().Text(); !strings.Contains(text, "the takeover failed, so tierfs recreates the mount") {
		t.Error("the log does not say why")
	}
	p.allWhole()
	p.must(process.Stop(60 * time.Second))
	p.must(process.Err())
}

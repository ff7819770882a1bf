//go:build nightly

package takeover

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/child"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// hungLimit is how long a daemon may miss its watchdog heartbeats before it is replaced.
const hungLimit = 30 * time.Second

// TestHungDaemon suspends the daemon. It is replaced after the limit, and blocked calls continue.
func TestHungDaemon(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		t.Parallel()
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "cold", "held")
		p.MountAs(mode)
		p.Evict()
		pid, err := p.Daemon.PID(daemon.Serves)
		p.Must(err)
		began := time.Now()
		p.Must(unix.Kill(pid, unix.SIGSTOP))
		name := p.SegmentsIn("cold")[0]
		// The reader is a separate process, because this process's forked children would block on
		// any file that it has open on the mount.
		reader := exec.Command("cat", p.View(name))
		var got strings.Builder
		reader.Stdout = &got
		waits, err := child.Start(reader)
		p.Must(err)
		select {
		case <-waits.Done():
		case <-time.After(4*hungLimit + wait.Timeout()): // a busy machine extends the limit
			t.Error("a daemon that is stopped is not replaced")
			p.Must(unix.Kill(pid, unix.SIGCONT))
			p.Must(waits.Kill())
		}
		if got.String() != string(p.Logs[name]) {
			t.Errorf("read were %d bytes of %d", got.Len(), len(p.Logs[name]))
		}
		took := time.Since(began)
		p.Must(p.Daemon.TakenOver(p.Ctx, 1))
		t.Logf("replaced after %v", took)
		if took < hungLimit/2 {
			t.Errorf("replaced after %v", took)
		}
		if !strings.Contains(p.Daemon.Log().Text(), "the daemon is unresponsive; killing it") {
			t.Error("the hang was not logged")
		}
		p.VerifyAll()
		p.Stop()
	})
}

// TestHungStore checks that a daemon is not replaced when its reads and uploads wait for the store
// for longer than hungLimit.
func TestHungStore(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		t.Parallel()
		store, faults := fixture.FaultyStore(t)
		p := fixture.NewPlain(t, fixture.WithWriteMode(store, mode), "[fetch]\ntimeout = \"10 m\"\n", "cold", "held")
		p.MountAs(mode)
		p.Evict()
		p.Must(faults.Set(p.Ctx, proxy.Hang))
		names := p.SegmentsIn("cold")
		readers := []*fixture.Reader{p.StartReader(names[0]), p.StartReader(names[1])}
		p.Roll("cold-0")
		before := p.Status()
		for until := time.Now().Add(hungLimit * 4 / 3); time.Now().Before(until); time.Sleep(time.Second) {
			if s := p.Status(); s.PID != before.PID || s.Takeovers != 0 {
				t.Fatalf("a store that hangs was taken for a daemon that does: %+v", s)
			}
			p.VerifySegment(p.SegmentsIn("held")[0])
		}
		for _, r := range readers {
			select {
			case <-r.Done():
				t.Errorf("a read did not wait: status %d, %s", r.ExitCode(), r.Stderr.String())
			default:
			}
		}
		p.Must(faults.Set(p.Ctx, proxy.Pass))
		for _, r := range readers {
			p.Must(r.Wait(wait.Timeout()))
			if r.ExitCode() != 0 || r.Stdout.String() != string(p.Logs[r.Name]) {
				t.Errorf("%s: %d bytes of %d, status %d, %s", r.Name, r.Stdout.Len(), len(p.Logs[r.Name]), r.ExitCode(), r.Stderr.String())
			}
		}
		p.VerifyAll()
		p.Stop()
	})
}

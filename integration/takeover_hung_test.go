package integration

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/child"
	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// hungLimit is how long a daemon may miss its watchdog heartbeats before it is replaced.
const hungLimit = 30 * time.Second

// TestHungDaemon suspends the daemon. It is replaced after the limit, and blocked calls continue.
func TestHungDaemon(t *testing.T) {
	t.Parallel()
	eachWrites(t, func(t *testing.T, mode string) {
		t.Parallel()
		p := newPlain(t, writing(fsStore(t), mode), "", "cold", "held")
		p.mountAs(mode)
		p.evict()
		pid, err := p.daemon.PID(daemon.Serves)
		p.must(err)
		began := time.Now()
		p.must(unix.Kill(pid, unix.SIGSTOP))
		name := p.segmentsIn("cold")[0]
		// The reader is a separate process, because this process's forked children would block on
		// any file that it has open on the mount.
		reader := exec.Command("cat", p.view(name))
		var got strings.Builder
		reader.Stdout = &got
		waits, err := child.Start(reader)
		p.must(err)
		select {
		case <-waits.Done():
		case <-time.After(4*hungLimit + wait.Timeout()): // a busy machine extends the limit
			t.Error("a daemon that is stopped is not replaced")
			p.must(unix.Kill(pid, unix.SIGCONT))
			p.must(waits.Kill())
		}
		if got.String() != string(p.logs[name]) {
			t.Errorf("read were %d bytes of %d", got.Len(), len(p.logs[name]))
		}
		took := time.Since(began)
		p.must(p.daemon.TakenOver(p.ctx, 1))
		t.Logf("replaced after %v", took)
		if took < hungLimit/2 {
			t.Errorf("replaced after %v", took)
		}
		if !strings.Contains(p.daemon.Log().Text(), "the daemon is unresponsive; killing it") {
			t.Error("nobody said that it hung")
		}
		p.allWhole()
		p.stop()
	})
}

// TestHungStore checks that a daemon is not replaced when its reads and uploads wait for the store
// for longer than hungLimit.
func TestHungStore(t *testing.T) {
	t.Parallel()
	eachWrites(t, func(t *testing.T, mode string) {
		t.Parallel()
		store, faults := faultyStore(t)
		p := newPlain(t, writing(store, mode), "[fetch]\ntimeout = \"10 m\"\n", "cold", "held")
		p.mountAs(mode)
		p.evict()
		p.must(faults.Set(p.ctx, proxy.Hang))
		names := p.segmentsIn("cold")
		readers := []*reading{p.reads(names[0]), p.reads(names[1])}
		p.roll("cold-0")
		before := p.status()
		for until := time.Now().Add(hungLimit * 4 / 3); time.Now().Before(until); time.Sleep(time.Second) {
			if s := p.status(); s.PID != before.PID || s.Takeovers != 0 {
				t.Fatalf("a store that hangs was taken for a daemon that does: %+v", s)
			}
			p.whole(p.segmentsIn("held")[0])
		}
		for _, r := range readers {
			select {
			case <-r.Done():
				t.Errorf("a read did not wait: status %d, %s", r.ExitCode(), r.said.String())
			default:
			}
		}
		p.must(faults.Set(p.ctx, proxy.Pass))
		for _, r := range readers {
			p.must(r.ends(wait.Timeout()))
			if r.ExitCode() != 0 || r.got.String() != string(p.logs[r.name]) {
				t.Errorf("%s: %d bytes of %d, status %d, %s", r.name, r.got.Len(), len(p.logs[r.name]), r.ExitCode(), r.said.String())
			}
		}
		p.allWhole()
		p.stop()
	})
}

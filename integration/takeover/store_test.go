//go:build nightly

package takeover

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestTakeoverWithoutStore takes over a mount while the store is unreachable, and while reads wait
// for the store. Local operations continue, and each read has the same outcome as without a
// takeover.
func TestTakeoverWithoutStore(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		store, proxy := fixture.FaultyStore(t)
		p := fixture.NewPlain(t, fixture.WithWriteMode(store, mode), "[fetch]\ntimeout = \"5 s\"\n", "away", "hang", "back", "held")
		p.MountAs(mode)
		p.Evict()
		t.Run("unreachable", func(t *testing.T) { withoutStore(p.In(t), proxy) })
		t.Run("hangs", func(t *testing.T) { blockedReads(p.In(t), proxy) })
		p.VerifyAll()
		p.Stop()
	})
}

// withoutStore takes over while the store refuses connections.
func withoutStore(p *fixture.Plain, store *proxy.Proxy) {
	p.Must(store.Set(p.Ctx, proxy.Refuse))
	for range 3 {
		p.T.Logf("taken over after %v", p.KillDaemon())
		mustReturn(p, "local data", func() error {
			for _, name := range p.SegmentsIn("held") {
				p.VerifySegment(name)
			}
			return errors.Join(os.WriteFile(p.View("new"), []byte("new"), 0o600), os.Rename(p.View("new"), p.View("newer")))
		})
		// The read must fail at fetch.timeout, which is 5 s.
		err := callWithin(p, 30*time.Second, "a read of evicted data", func() error {
			_, err := p.ReadCold(p.SegmentsIn("away")[0])
			return err
		})
		if !errors.Is(err, unix.EIO) {
			p.T.Errorf("evicted data were read without a store: %v", err)
		}
	}
	p.Must(store.Set(p.Ctx, proxy.Pass))
	for _, name := range p.SegmentsIn("away") {
		p.AwaitReadable(name)
	}
}

// blockedReads takes over while reads wait for a store that hangs.
func blockedReads(p *fixture.Plain, store *proxy.Proxy) {
	p.Must(store.Set(p.Ctx, proxy.Hang))
	names := p.SegmentsIn("hang")
	expires, killed := p.StartReader(names[0]), p.StartReader(names[1])
	p.KillDaemon()
	p.Must(killed.Signal(unix.SIGKILL))
	// The promise: fetch.timeout, which is 5 s, still applies. The kernel repeats a failed read
	// once.
	p.Must(killed.Wait(10 * time.Second))
	p.Must(expires.Wait(30 * time.Second))
	if expires.ExitCode() != 1 || !strings.Contains(expires.Stderr.String(), "Input/output error") {
		p.T.Errorf("a reader of a hanging store read %d bytes and printed %q (status %d)", expires.Stdout.Len(), expires.Stderr.String(), expires.ExitCode())
	}

	names = p.SegmentsIn("back")
	completes := []*fixture.Reader{p.StartReader(names[0]), p.StartReader(names[1])}
	p.KillDaemon() // the successor waits for it, too
	p.Must(store.Set(p.Ctx, proxy.Pass))
	p.KillDaemon()
	for _, r := range completes {
		p.Must(r.Wait(wait.Timeout()))
		if r.ExitCode() != 0 || r.Stdout.String() != string(p.Logs[r.Name]) {
			p.T.Errorf("%s: %d bytes of %d, status %d, %s", r.Name, r.Stdout.Len(), len(p.Logs[r.Name]), r.ExitCode(), r.Stderr.String())
		}
	}
	for _, name := range p.SegmentsIn("hang") {
		p.AwaitReadable(name)
	}
}

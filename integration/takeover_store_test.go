package integration

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestTakeoverWithoutStore takes over a mount while the store is unreachable, and while reads wait
// for the store. Local operations continue, and each read has the same outcome as without a
// takeover.
func TestTakeoverWithoutStore(t *testing.T) {
	t.Parallel()
	eachWrites(t, func(t *testing.T, mode string) {
		store, proxy := faultyStore(t)
		p := newPlain(t, writing(store, mode), "[fetch]\ntimeout = \"5 s\"\n", "away", "hang", "back", "held")
		p.mountAs(mode)
		p.evict()
		t.Run("away", func(t *testing.T) { p.in(t).withoutStore(proxy) })
		t.Run("hangs", func(t *testing.T) { p.in(t).blockedReads(proxy) })
		p.allWhole()
		p.stop()
	})
}

// in returns the fixture for a subtest.
func (p *plain) in(t *testing.T) *plain {
	sub := *p
	sub.t = t
	return &sub
}

// withoutStore takes over while the store refuses connections.
func (p *plain) withoutStore(store *proxy.Proxy) {
	p.must(store.Set(p.ctx, proxy.Refuse))
	for range 3 {
		p.t.Logf("taken over after %v", p.die())
		p.within("local data", func() error {
			for _, name := range p.segmentsIn("held") {
				p.whole(name)
			}
			return errors.Join(os.WriteFile(p.view("new"), []byte("new"), 0o600), os.Rename(p.view("new"), p.view("newer")))
		})
		// The read must fail at fetch.timeout, which is 5 s.
		err := p.returns(30*time.Second, "a read of evicted data", func() error {
			_, err := p.cold(p.segmentsIn("away")[0])
			return err
		})
		if !errors.Is(err, unix.EIO) {
			p.t.Errorf("evicted data were read without a store: %v", err)
		}
	}
	p.must(store.Set(p.ctx, proxy.Pass))
	for _, name := range p.segmentsIn("away") {
		p.comesBack(name)
	}
}

// blockedReads takes over while reads wait for a store that hangs.
func (p *plain) blockedReads(store *proxy.Proxy) {
	p.must(store.Set(p.ctx, proxy.Hang))
	names := p.segmentsIn("hang")
	expires, killed := p.reads(names[0]), p.reads(names[1])
	p.die()
	p.must(killed.Signal(unix.SIGKILL))
	// The promise: fetch.timeout, which is 5 s, still applies. The kernel repeats a failed read
	// once.
	p.must(killed.ends(10 * time.Second))
	p.must(expires.ends(30 * time.Second))
	if expires.ExitCode() != 1 || !strings.Contains(expires.said.String(), "Input/output error") {
		p.t.Errorf("who waits for a store that hangs reads %d bytes and says %q (status %d)", expires.got.Len(), expires.said.String(), expires.ExitCode())
	}

	names = p.segmentsIn("back")
	completes := []*reading{p.reads(names[0]), p.reads(names[1])}
	p.die() // the successor waits for it, too
	p.must(store.Set(p.ctx, proxy.Pass))
	p.die()
	for _, r := range completes {
		p.must(r.ends(wait.Timeout()))
		if r.ExitCode() != 0 || r.got.String() != string(p.logs[r.name]) {
			p.t.Errorf("%s: %d bytes of %d, status %d, %s", r.name, r.got.Len(), len(p.logs[r.name]), r.ExitCode(), r.said.String())
		}
	}
	for _, name := range p.segmentsIn("hang") {
		p.comesBack(name)
	}
}

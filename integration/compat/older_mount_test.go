//go:build nightly

package compat

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestTakeoverOfOlderMount upgrades a mount that the last release has itself taken over. That mount still has
// the session table and the supervisor of the version that created it.
func TestTakeoverOfOlderMount(t *testing.T) {
	creator, last := fixture.BinaryOfCommit(t, release090), fixture.BinaryOfCommit(t, lastRelease)
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "orders")
	p.Daemon.SetBinary(creator)
	p.Mount()
	p.Evict()

	switchTo(p, last)
	switchTo(p, fixture.Binary)
	if s := p.Status(); s.Binary != fixture.Binary || s.Takeovers != 2 || s.Segments["remote"] == 0 {
		t.Errorf("after the upgrades status says %+v", s)
	}
	p.VerifyAll()

	p.KillDaemon()
	p.VerifyAll()
	p.Stop()
}

package integration

import (
	"os"
	"testing"
)

// lastRelease is the commit of 0.3.0.
const lastRelease = "4cca2ff"

func TestTakeoverOfFirstRelease(t *testing.T) { takesOverRelease(t, firstRelease(t)) }

func TestTakeoverOfLastRelease(t *testing.T) { takesOverRelease(t, binaryOfCommit(t, lastRelease)) }

// The daemon of 0.3.0 does not check its keys before an upgrade, so the new binary has to.
func TestTakeoverOfLastReleaseWithoutIdentity(t *testing.T) {
	old := binaryOfCommit(t, lastRelease)
	t.Parallel()
	e := newEncoded(t, fsStore(t), "v", 1)
	identity := newIdentity(t).file
	e.configure(encoding{identity: identity})
	e.daemon.SetBinary(old)
	e.mount()
	e.tierOut()
	e.daemon.SetBinary(binary)

	e.must(os.Rename(identity, identity+".moved"))
	e.failsWith(binary, "last copy of the encryption key", "upgrade", e.source)
	e.allCold()
	e.tierfs("upgrade", "--skip-key-check", e.source)
	if s := e.status(); s.Takeovers != 1 {
		t.Errorf("after the upgrade status says %+v", s)
	}
	e.must(os.Rename(identity+".moved", identity))
	e.tierfs("reload", e.source)
	e.allCold()
}

// takesOverRelease upgrades a running mount of a release to this version while another process
// performs all of a broker's file operations, and then kills daemons of this version.
func takesOverRelease(t *testing.T, old string) {
	eachWrites(t, func(t *testing.T, mode string) {
		p := newPlain(t, writing(fsStore(t), mode), "", "orders", "held")
		p.daemon.SetBinary(old)
		p.mountAs(mode)
		p.evict()
		prober := startProbe(t, p.view("probe"))
		_, err := p.daemon.DoWith(p.ctx, binary, "upgrade", p.source)
		p.must(err)
		p.daemon.SetBinary(binary)
		if s := p.status(); s.Binary != binary || s.Takeovers != 1 || s.Segments["remote"] == 0 {
			t.Errorf("after the upgrade status says %+v", s)
		}
		p.allWhole()
		for range 5 {
			p.die()
		}
		p.allWhole()
		seen, err := prober.stop(p.ctx)
		p.must(err)
		t.Logf("%d rounds, longest calls %v", seen.Rounds, seen.Longest)
		if seen.Rounds < 10 {
			t.Error("nobody has worked in the mount")
		}
		p.stop()
	})
}

//go:build ci

package compat

import (
	"bytes"
	"maps"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestUpgradeKeepsLastKey deletes the identity under a daemon of the last release.
func TestUpgradeKeepsLastKey(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	t.Parallel()
	e, id := fixture.NewEncoded(t, fixture.FSStore(t), "v", 1), fixture.NewIdentity(t)
	const refusal = "last copy of the encryption key"
	e.Configure(fixture.Encoding{Identity: id.File})
	e.Daemon.SetBinary(old)
	e.Mount()
	e.TierOut()

	e.Must(os.Rename(id.File, id.File+".away"))
	e.FailsWith(fixture.Binary, refusal, "upgrade", e.BackingDir)
	e.Tierfs("keys", "new", id.File)
	e.FailsWith(fixture.Binary, refusal, "upgrade", e.BackingDir)
	e.Reload(fixture.Encoding{DecryptOnly: true, Identity: id.File + ".away"})
	e.Must(os.Rename(id.File+".away", id.File))
	e.FailsWith(fixture.Binary, refusal, "upgrade", e.BackingDir)

	e.Reload(fixture.Encoding{Identity: id.File})
	e.Daemon.SetBinary(fixture.Binary)
	e.Tierfs("upgrade", e.BackingDir)
	e.AllCold()
}

func TestTakeoverOfLastRelease(t *testing.T) {
	takesOverRelease(t, fixture.BinaryOfCommit(t, lastRelease))
}

// The kernel does not look up an open file again, so the new daemon must find out by itself that the
// inode is a marker. One of the segments has no name any more.
func TestTakeoverOfOpenEvictedSegments(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "orders")
	p.Daemon.SetBinary(old)
	p.Mount()
	p.Evict()

	want := maps.Clone(p.Logs)
	open := map[string]*os.File{}
	for name := range want {
		f, err := os.Open(p.View(name))
		p.Must(err)
		defer f.Close()
		open[name] = f
	}
	p.RemoveFirst("orders-0")

	verify := func(when string) {
		for name, f := range open {
			p.Must(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
			got := make([]byte, len(want[name]))
			if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want[name]) {
				t.Errorf("%s, %s has other content: %v", when, name, err)
			}
		}
	}

	_, err := p.Daemon.DoWith(p.Ctx, fixture.Binary, "upgrade", p.BackingDir)
	p.Must(err)
	p.Daemon.SetBinary(fixture.Binary)
	verify("after the upgrade")

	p.KillDaemon()
	verify("after a crash")
}

func TestTakeoverWithoutIdentity(t *testing.T) {
	old := fixture.BinaryOfCommit(t, lastRelease)
	t.Parallel()
	e := fixture.NewEncoded(t, fixture.FSStore(t), "v", 1)
	identity := fixture.NewIdentity(t).File
	e.Configure(fixture.Encoding{Identity: identity})
	e.Daemon.SetBinary(old)
	e.Mount()
	e.TierOut()
	e.Daemon.SetBinary(fixture.Binary)

	e.Must(os.Rename(identity, identity+".moved"))
	e.FailsWith(fixture.Binary, "last copy of the encryption key", "upgrade", e.BackingDir)
	e.AllCold()
	e.Tierfs("upgrade", "--skip-key-check", e.BackingDir)
	if s := e.Status(); s.Takeovers != 1 {
		t.Errorf("after the upgrade status says %+v", s)
	}
	e.Must(os.Rename(identity+".moved", identity))
	e.Tierfs("reload", e.BackingDir)
	e.AllCold()
}

// takesOverRelease upgrades a running mount of a release to this version while another process
// performs all of a broker's file operations, and then kills daemons of this version.
func takesOverRelease(t *testing.T, old string) {
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "orders", "held")
		p.Daemon.SetBinary(old)
		p.MountAs(mode)
		p.Evict()
		prober := fixture.StartProbe(t, p.View("probe"))
		_, err := p.Daemon.DoWith(p.Ctx, fixture.Binary, "upgrade", p.BackingDir)
		p.Must(err)
		p.Daemon.SetBinary(fixture.Binary)
		if s := p.Status(); s.Binary != fixture.Binary || s.Takeovers != 1 || s.Segments["remote"] == 0 {
			t.Errorf("after the upgrade status says %+v", s)
		}
		p.VerifyAll()
		for range 5 {
			p.KillDaemon()
		}
		p.VerifyAll()
		seen, err := prober.Stop(p.Ctx)
		p.Must(err)
		t.Logf("%d rounds, longest calls %v", seen.Rounds, seen.Longest)
		if seen.Rounds < 10 {
			t.Error("the probe completed fewer than 10 rounds")
		}
		p.Stop()
	})
}

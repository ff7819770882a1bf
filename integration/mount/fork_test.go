//go:build nightly

package mount

import (
	"bytes"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// setPrefix changes store.prefix for the next mount.
func setPrefix(p *fixture.Plain, from, to string) {
	p.T.Helper()
	settings, err := os.ReadFile(p.Daemon.Config())
	p.Must(err)
	p.Must(os.WriteFile(p.Daemon.Config(), bytes.Replace(settings, []byte(`prefix = "`+from+`"`), []byte(`prefix = "`+to+`"`), 1), 0o600))
}

// TestForkedDisk mounts a copy of a disk under another prefix, forks it, and deletes a topic there.
// The original loses nothing.
func TestForkedDisk(t *testing.T) {
	for name, meta := range map[string]string{"private": "", "shared": "cluster.id=c\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "a", "b")
			p.Write("meta.properties", []byte("version=1\nnode.id=1\n"+meta))
			p.Daemon.SetBinary(fixture.Binary)
			p.Mount()
			p.Evict()
			id := p.Status().Volume
			p.Stop()
			p.Daemon.SetBinary(fixture.RaceBinary)
			before, c := p.KeysWithPrefix("tierfs"), copyBackingDir(p)
			for _, disk := range []*fixture.Plain{p, c} {
				setPrefix(disk, "tierfs", "staging")
				disk.Mount()
				checkNotOwner(disk, "not at fs:"+p.Store.Root+"?prefix=staging")
				disk.VerifyAll()
			}
			p.Stop()
			setPrefix(p, "staging", "tierfs")
			fixture.Unchanged(t, map[string]int64{}, p.KeysWithPrefix("staging"))

			forkVolume(c, id)
			deleteTopic(c, "a")
			c.VerifyAll()
			deleteTopic(c, "b")
			fixture.Unchanged(t, before, p.KeysWithPrefix("tierfs"))
			p.Mount()
			p.AwaitOwner()
			p.VerifyAll()
		})
	}
}

// forkVolume takes ownership of a copy of the volume with the id, uploads a segment, and checks
// that the fork survives the death of its daemon.
func forkVolume(p *fixture.Plain, id string) {
	p.T.Helper()
	_, err := p.Daemon.Do(p.Ctx, "take-ownership", "--volume", id, p.BackingDir)
	p.Must(err)
	p.Must(p.Daemon.Log().Await(p.Ctx, p.Daemon.Process(), 0, "renewed the volume's references to shared objects"))
	p.Roll("a-0")
	p.Evict()
	_, err = p.Daemon.KillRole(daemon.Serves)
	p.Must(err)
	p.Must(p.Daemon.TakenOver(p.Ctx, 1))
	p.AwaitOwner()
	p.VerifyAll()
	if fork := p.Status().Volume; fork == id {
		p.T.Errorf("the fork has the original's id %s", id)
	}
	if findings := p.Check(); len(findings) > 0 {
		p.T.Errorf("the fork: %v", findings)
	}
}

// deleteTopic removes a topic, and waits until the store has been told.
func deleteTopic(p *fixture.Plain, topic string) {
	p.T.Helper()
	p.Must(os.RemoveAll(p.View(topic + "-0")))
	maps.DeleteFunc(p.Logs, func(name string, _ []byte) bool { return strings.HasPrefix(name, topic+"-0/") })
	p.EventuallyAfter(5*time.Minute, "the tombstones are gone", func() bool { return p.Metric("tierfs_tombstones") == 0 })
}

package integration

import (
	"bytes"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/daemon"
)

// sharingRelease is the commit of the release that shares objects, but records no location.
const sharingRelease = "1cef9b6"

// setPrefix changes store.prefix for the next mount.
func (p *plain) setPrefix(from, to string) {
	p.t.Helper()
	settings, err := os.ReadFile(p.daemon.Config())
	p.must(err)
	p.must(os.WriteFile(p.daemon.Config(), bytes.Replace(settings, []byte(`prefix = "`+from+`"`), []byte(`prefix = "`+to+`"`), 1), 0o600))
}

// keysBelow returns the store's objects under a prefix, with their sizes.
func (p *plain) keysBelow(prefix string) map[string]int64 {
	p.t.Helper()
	all, err := p.store.Objects("", "")
	p.must(err)
	maps.DeleteFunc(all, func(key string, _ int64) bool { return !strings.HasPrefix(key, prefix+"/") })
	return all
}

// TestForkedDisk mounts a copy of a disk under another prefix, forks it, and deletes a topic there.
// The original loses nothing. In the long form of the tests the last release writes the disk, and
// must refuse the fork.
func TestForkedDisk(t *testing.T) {
	writer := binary
	if soak() {
		writer = binaryOfCommit(t, sharingRelease)
	}
	for name, meta := range map[string]string{"private": "", "shared": "cluster.id=c\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPlain(t, fsStore(t), soon, "a", "b")
			p.write("meta.properties", []byte("version=1\nnode.id=1\n"+meta))
			p.daemon.SetBinary(writer)
			p.mount()
			p.evict()
			id := p.status().Volume
			p.stop()
			p.daemon.SetBinary(checked)
			before, c := p.keysBelow("tierfs"), p.copied()
			for _, disk := range []*plain{p, c} {
				disk.setPrefix("tierfs", "staging")
				disk.mount()
				disk.ownsNot("not at fs:" + p.store.Root + "?prefix=staging")
				disk.allWhole()
			}
			p.stop()
			p.setPrefix("staging", "tierfs")
			unchanged(t, map[string]int64{}, p.keysBelow("staging"))

			c.forks(id)
			c.deletesTopic("a")
			c.allWhole()
			if writer != binary {
				c.refusedBy(writer)
			}
			c.deletesTopic("b")
			unchanged(t, before, p.keysBelow("tierfs"))
			p.mount()
			p.owns()
			p.allWhole()
		})
	}
}

// forks takes ownership of a copy of the volume with the id, uploads a segment, and checks that the
// fork survives the death of its daemon.
func (p *plain) forks(id string) {
	p.t.Helper()
	_, err := p.daemon.Do(p.ctx, "take-ownership", "--volume", id, p.source)
	p.must(err)
	p.must(p.daemon.Log().Await(p.ctx, p.daemon.Process(), 0, "renewed the volume's references to shared objects"))
	p.roll("a-0")
	p.evict()
	_, err = p.daemon.KillRole(daemon.Serves)
	p.must(err)
	p.must(p.daemon.TakenOver(p.ctx, 1))
	p.owns()
	p.allWhole()
	if fork := p.status().Volume; fork == id {
		p.t.Errorf("the fork has the original's id %s", id)
	}
	if findings := p.check(); len(findings) > 0 {
		p.t.Errorf("the fork: %v", findings)
	}
}

// deletesTopic removes a topic, and waits until the store has been told.
func (p *plain) deletesTopic(topic string) {
	p.t.Helper()
	p.must(os.RemoveAll(p.view(topic + "-0")))
	maps.DeleteFunc(p.logs, func(name string, _ []byte) bool { return strings.HasPrefix(name, topic+"-0/") })
	p.eventuallyAfter(5*time.Minute, "the tombstones are gone", func() bool { return p.metric("tierfs_tombstones") == 0 })
}

// refusedBy checks that a release neither takes over the running mount nor mounts the disk.
func (p *plain) refusedBy(release string) {
	p.t.Helper()
	if out, err := p.daemon.DoWith(p.ctx, release, "upgrade", p.source); err == nil {
		p.t.Errorf("the release has taken over the mount: %s", out)
	}
	p.allWhole()
	p.stop()
	if _, err := p.daemon.DoWith(p.ctx, release, "mount", "--config", p.daemon.Config(), p.source); err == nil || !strings.Contains(err.Error(), "later version") {
		p.t.Errorf("a mount by the release: %v", err)
	}
	p.mount()
}

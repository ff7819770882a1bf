//go:build nightly

package takeover

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestTakeoverOfEvicted evicts, renames or deletes open segments just before the daemon dies. They
// stay readable until they are closed, and the objects of deleted segments are then removed.
func TestTakeoverOfEvicted(t *testing.T) {
	t.Parallel()
	fixture.EachWriteMode(t, func(t *testing.T, mode string) {
		p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), fixture.ShortGraceSettings+"[cache]\nsize = \"16 MiB\"\n", "evicted", "renamed", "deleted", "resident", "held", "spare")
		p.MountAs(mode)
		kept := supervisorFiles(p)
		open := map[string]*os.File{}
		for name := range p.Logs {
			if strings.HasPrefix(name, "spare") {
				continue
			}
			f, err := os.OpenFile(p.View(name), os.O_RDWR, 0)
			p.Must(err)
			defer f.Close()
			open[name] = f
		}
		p.Evict("--topic", "renamed")
		p.Evict("--topic", "deleted")
		p.Evict("--topic", "evicted")
		p.Evict("--topic", "spare")
		p.KillDaemon()
		checkOpenFiles(p, open)

		evicted := p.SegmentsIn("evicted")[0]
		for _, name := range p.SegmentsIn("renamed") {
			p.Must(os.Rename(p.View(name), p.View(name+".deleted")))
		}
		for _, name := range append(p.SegmentsIn("deleted"), p.SegmentsIn("resident")...) {
			p.DeleteLog(name)
		}
		for range 4 {
			p.KillDaemon()
			checkOpenFiles(p, open)
		}
		for _, name := range p.SegmentsIn("renamed") {
			p.Must(os.Remove(p.View(name + ".deleted")))
		}
		p.KillDaemon()
		// Once this object is deleted, the grace period of the others is over too. A daemon that
		// forgot that they are open would have deleted them.
		last := p.RemoveFirst("spare-0")
		p.Eventually("the grace is over", func() bool { return !p.Has(last) })
		p.KillDaemon()
		checkOpenFiles(p, open)
		for name, f := range open {
			p.Must(f.Close())
			if !strings.HasPrefix(name, "evicted") && !strings.HasPrefix(name, "held") {
				p.Must(errors.Join(os.Remove(p.View(strings.TrimSuffix(name, ".log") + ".index"))))
				delete(p.Logs, name)
			}
		}
		p.KillDaemon()
		p.Eventually("the objects go", func() bool {
			left, err := p.Store.Objects("", ".log")
			p.Must(err)
			for key := range left {
				if strings.Contains(key, "renamed-0") || strings.Contains(key, "deleted-0") || strings.Contains(key, "resident-0") {
					return false
				}
			}
			return true
		})
		awaitSupervisorCloses(p, kept)
		p.Eventually("no name of tierfs' own is left", func() bool {
			entries, err := os.ReadDir(p.Path(".tierfs/unlinked"))
			return len(entries) == 0 && (err == nil || errors.Is(err, os.ErrNotExist))
		})
		p.VerifySegment(evicted)
		p.VerifyAll()
		p.Stop()
	})
}

// checkOpenFiles reads all open files, bypassing the page cache.
func checkOpenFiles(p *fixture.Plain, open map[string]*os.File) {
	p.T.Helper()
	for name, f := range open {
		p.Must(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		if err := fixture.CheckContent(f, p.Logs[name]); err != nil {
			p.T.Errorf("%s: %.200s", name, err.Error())
		}
	}
}

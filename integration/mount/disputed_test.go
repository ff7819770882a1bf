//go:build system

package mount

import (
	"bytes"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// wantSetAside checks the file that a decision has set aside.
func wantSetAside(p *fixture.Plain, name, suffix string, want []byte) {
	p.T.Helper()
	got, err := os.ReadFile(p.View(path.Join(path.Dir(name), "tierfs-replaced", path.Base(name)+suffix)))
	if err != nil || !bytes.Equal(got, want) {
		p.T.Errorf("%d bytes of %s are set aside, want %d: %v", len(got), name, len(want), err)
	}
}

// TestOperatorDecidesADispute gives segments valid batches that their objects lack. The volume is handed
// back in one case, and stays locked in the other.
func TestOperatorDecidesADispute(t *testing.T) {
	t.Parallel()
	for title, topics := range map[string][]string{"handed back": {"held"}, "locked": {"held", "a"}} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, topics...)
			p.Mount()
			p.Evict()
			uploads := p.Live()
			name := p.SegmentsIn("held")[1]
			indexName := strings.TrimSuffix(name, "log") + "index"
			index, other := p.Read(indexName), p.Logs[p.SegmentsIn("held")[2]]
			p.Must(os.WriteFile(p.View(name), other, 0o644))
			p.Must(os.Truncate(p.View(indexName), 0))

			wantExit(p, 1, "--keep-object", "evict")
			if fix := awaitDamage(p, "held-0").Fix; !strings.Contains(fix, name) || !strings.Contains(fix, "--keep-object") {
				t.Errorf("the fix is %q", fix)
			}
			if !bytes.Equal(p.Read(name), other) {
				t.Fatal("the eviction has replaced the file")
			}
			wantExit(p, 1, "is mounted", "check", "--repair", "--keep-object", name)
			p.Stop()

			repair := []string{"check", "--config=" + p.Daemon.Config(), "--repair", "--keep-object", name}
			wantExit(p, 2, "choose one", append(slices.Clone(repair), "--keep-local", p.View(name))...)
			broker := holdOpen(p, slices.Max(p.SegmentsIn("held")))
			wantExit(p, 1, "stop the broker", repair...)
			p.Must(broker.Close())
			wantExit(p, 0, "the replaced file is held-0/tierfs-replaced/", repair...)
			wantExit(p, 1, "has not changed", repair...)

			p.Mount()
			p.Evict()
			p.VerifyAll()
			wantNoDamage(p)
			wantUploads(p, uploads)
			wantSetAside(p, name, ".local", other)
			if !bytes.Equal(p.Read(indexName), index) {
				t.Error("the index is not restored")
			}
		})
	}
}

// TestOperatorDecidesAboutRemovedSegments takes the oldest segment back, and gives up one in the middle.
func TestOperatorDecidesAboutRemovedSegments(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, "a", "b")
	p.Mount()
	p.Evict()
	oldest, unwanted := p.SegmentsIn("a")[0], p.SegmentsIn("b")[1]
	p.Must(os.Remove(p.View(oldest)))
	wantExit(p, 1, "removed from an end", "evict")
	p.Must(os.Remove(p.View(unwanted)))
	awaitDamage(p, "a-0", "b-0")
	p.Stop()

	config := "--config=" + p.Daemon.Config()
	wantExit(p, 1, "was removed, and not by the broker", "check", config, "--repair")
	wantExit(p, 0, "is back from its object", "check", config, "--repair", "--keep-object", oldest, "--keep-local", unwanted)

	p.Mount()
	wantNoDamage(p)
	wantSetAside(p, unwanted, ".object", p.Logs[unwanted])
	delete(p.Logs, unwanted)
	p.VerifyAll()
}

// TestSegmentMovedOverAnotherKeepsBothObjects makes a typing mistake in the target of mv.
func TestSegmentMovedOverAnotherKeepsBothObjects(t *testing.T) {
	t.Parallel()
	for title, topic := range map[string]string{"evicted": "a", "uploaded": "held"} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			p := fixture.NewPlain(t, fixture.FSStore(t), fixture.ShortGraceSettings, topic)
			p.Mount()
			p.Evict()
			uploads := p.Live()
			names := p.SegmentsIn(topic)
			p.Must(exec.Command("mv", p.View(names[0]), p.View(names[1])).Run())
			awaitDamage(p, topic+"-0")
			p.Stop()

			wantExit(p, 0, "the replaced file is", "check", "--config="+p.Daemon.Config(), "--repair", "--keep-object", names[1], "--keep-object", names[0])
			p.Mount()
			p.VerifyAll()
			wantNoDamage(p)
			wantUploads(p, uploads)
		})
	}
}

// TestObjectMustNotOverlapItsPredecessor merges the segments around a removed one, as the cleaner does.
func TestObjectMustNotOverlapItsPredecessor(t *testing.T) {
	t.Parallel()
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "held")
	p.Mount()
	p.Evict()
	names := p.SegmentsIn("held")
	p.Must(os.Remove(p.View(names[1])))
	p.Stop()

	p.Write(names[0], slices.Concat(p.Logs[names[0]], p.Logs[names[2]]))
	p.ExpectedFindings = []string{"held-0"}
	wantExit(p, 1, "would overlap the segment "+path.Base(names[0]), "check", "--config="+p.Daemon.Config(), "--repair", "--keep-object", names[1])
}

// TestBrokerWritesToTheSegmentThatIsPutBack requires that the name and the broker's descriptor are one file.
func TestBrokerWritesToTheSegmentThatIsPutBack(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"through", "writeback"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			p := fixture.NewPlain(t, fixture.WithWriteMode(fixture.FSStore(t), mode), "", "a", "held")
			p.MountAs(mode)
			p.Evict()
			files := map[string]*os.File{}
			for _, topic := range []string{"a", "held"} {
				names := p.SegmentsIn(topic)
				holdOpen(p, slices.Max(names))
				files[names[1]] = holdOpen(p, names[1])
				p.Must(os.Remove(p.View(names[1])))
				if _, err := os.Stat(p.View(names[1])); !os.IsNotExist(err) { // the kernel caches that
					t.Fatal(err)
				}
			}

			wantExit(p, 0, "repaired 2 segments", "evict")
			p.KillDaemon()
			p.VerifyAll()
			for name, f := range files {
				wantThroughCache(p, f, name)
				p.Must(f.Truncate(0))
				if info, err := os.Stat(p.View(name)); err != nil || info.Size() != 0 {
					t.Errorf("after the broker's truncation, %s is %+v, %v", name, info, err)
				}
			}
			awaitDamage(p, "a-0", "held-0")
			wantExit(p, 0, "repaired 2 segments", "evict")
			p.VerifyAll()
		})
	}
}

package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// prepare builds a hidden directory for u-1.
func (p *seedWorld) prepare() (*seed.Prepared, error) {
	r := p.request("u-1")
	r.Mode = seed.ModePrepare
	r.Prepared = &seed.Prepared{UID: os.Getuid(), GID: os.Getgid()}
	return r.Prepared, p.v.Seeder.Seed(p.t.Context(), r)
}

// emptyDir creates u-1 as the broker does.
func (p *seedWorld) emptyDir() disk.Dir {
	p.t.Helper()
	p.do(os.Mkdir(filepath.Join(p.path, "u-1"), 0o750))
	return p.dir("u-1")
}

// seedInto takes u-1 through all steps of automatic seeding.
func (p *seedWorld) seedInto(empty disk.Dir) error {
	prepared, err := p.prepare()
	if err == nil {
		err = prepared.Replace(p.t.Context(), empty)
	}
	return errors.Join(err, prepared.Close())
}

// wantReferences collects the garbage, and checks that nothing of an unfinished seeding is left.
func (p *seedWorld) wantReferences(want int) {
	p.t.Helper()
	for range 4 {
		p.collectAll()
	}
	if n := refs(p.store); n != want {
		p.t.Errorf("%d references; want %d", n, want)
	}
	if left := p.left("planting", "tombstones", "intents"); len(left) > 0 {
		p.t.Errorf("left: %v", left)
	}
}

// A preparation is invisible, and keeps its references only if it replaces the broker's directory.
func TestPreparedStaysHidden(t *testing.T) {
	for name, use := range map[string]func(*seedWorld, *seed.Prepared){
		"unused": func(*seedWorld, *seed.Prepared) {},
		"the directory is not empty": func(p *seedWorld, prepared *seed.Prepared) {
			empty := p.emptyDir()
			p.write("u-1/file", nil)
			if err := prepared.Replace(p.t.Context(), empty); !errors.Is(err, seed.ErrExists) {
				p.t.Errorf("Replace: %v", err)
			}
		},
		"the directory was renamed": func(p *seedWorld, prepared *seed.Prepared) {
			empty := p.emptyDir()
			p.do(p.v.Namespace.Rename(p.dir("."), "u-1", p.dir("."), "other", 0))
			if err := prepared.Replace(p.t.Context(), empty); err == nil {
				p.t.Error("Replace has succeeded")
			}
		},
	} {
		runInBubble(t, name, func(t *testing.T) {
			p := newSeedWorld(t)
			prepared, err := p.prepare()
			p.do(err)
			p.collectAll()
			if n := refs(p.store); n != 4 || p.v.Seeder.Attached().Exists("u-1") {
				t.Errorf("%d references, or the directory is visible", n)
			}
			use(p, prepared)
			if _, ok := p.v.Table.PartitionOf("u-1"); ok {
				t.Error("it is in the segment table")
			}
			p.do(prepared.Close())
			p.wantReferences(2)
		})
	}
}

// After a crash at any step, the next daemon shows the broker either its empty directory or the
// complete one.
func TestPreparedCrash(t *testing.T) {
	var steps []string
	bubble(t, func(t *testing.T) {
		p := newSeedWorld(t)
		p.step = func(s string) { steps = append(steps, s) }
		p.do(p.seedInto(p.emptyDir()))
		if info, err := os.Stat(filepath.Join(p.path, "u-1")); err != nil || info.Mode().Perm() != 0o750 {
			t.Errorf("the directory lacks the broker's mode: %v, %v", info, err)
		}
	})
	renamed := false
	for i, step := range steps {
		renamed = renamed || step == "plant:rename:done"
		runInBubble(t, fmt.Sprintf("%d %s", i, step), func(t *testing.T) {
			p := newSeedWorld(t)
			empty := p.emptyDir()
			p.crashAt(i, func() { _ = p.seedInto(empty) })
			p.takeOver(nil)
			if renamed {
				p.wantReferences(4)
				p.wantContent(p.dir("u-1"), name(0), p.from.logs[0])
				return
			}
			p.wantReferences(2)
			if names, err := os.ReadDir(filepath.Join(p.path, "u-1")); err != nil || len(names) > 0 {
				t.Errorf("the directory has %v, %v", names, err)
			}
		})
	}
}

package volume

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// Only the seeded directory itself is rolled back, never one that the broker has created under the
// same name.
func TestRollbackSparesBrokersOwn(t *testing.T) {
	scenarios := map[string]func(*seedWorld){
		"the daemon died before the rename": func(p *seedWorld) {
			p.crashIn("plant:rename", func() { _ = p.v.Seeder.Seed(p.t.Context(), p.request("u-1")) })
			p.takeOver(nil)
		},
		"the daemon died while it took it back": func(p *seedWorld) {
			p.do(p.v.Seeder.Seed(p.t.Context(), p.request("u-1")))
			p.crashIn("plant:uproot:done", p.startBroker)
			p.takeOver(nil)
		},
		"an operator removed it": func(p *seedWorld) {
			p.do(p.v.Seeder.Seed(p.t.Context(), p.request("u-1")))
			p.do(p.v.Tracker.Remove(p.root, "u-1"))
		},
	}
	for scenario, leaveNote := range scenarios {
		for event, start := range map[string]func(*seedWorld){"start": (*seedWorld).startBroker, "mount": (*seedWorld).reopen} {
			runInBubble(t, scenario+", "+event, func(t *testing.T) {
				p := newSeedWorld(t)
				leaveNote(p)
				p.mkdir("u-1")
				p.write("u-1/"+name(0), p.logs[0])
				start(p)
				if _, err := os.Stat(filepath.Join(p.path, "u-1", name(0))); err != nil {
					t.Errorf("the broker's own partition: %v", err)
				}
				if left := p.left("planted"); len(left) > 0 {
					t.Errorf("left: %v", left)
				}
			})
		}
	}
}

// A directory whose rollback has failed belongs to the broker once the broker has opened it.
func TestRollbackFails(t *testing.T) { bubble(t, testRollbackFails) }

func testRollbackFails(t *testing.T) {
	p := newSeedWorld(t)
	p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
	obstacle := filepath.Join(p.path, ".tierfs", seed.StagingDir)
	p.do(os.Remove(obstacle))
	p.do(os.WriteFile(obstacle, nil, 0o600))
	p.startBroker()
	p.openAsBroker("u-1")
	p.do(os.Remove(obstacle))
	p.reopen()
	p.wantContent(p.dir("u-1"), name(0), p.from.logs[0])
}

// After a takeover, a seeded directory stays for the running broker, and is rolled back when a
// broker starts.
func TestRollbackAfterTakeover(t *testing.T) { bubble(t, testRollbackAfterTakeover) }

func testRollbackAfterTakeover(t *testing.T) {
	p := newSeedWorld(t)
	p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
	p.takeOver(nil)
	p.wantContent(p.dir("u-1"), name(0), p.from.logs[0])
	p.startBroker()
	if _, err := os.Stat(filepath.Join(p.path, "u-1")); !os.IsNotExist(err) {
		t.Errorf("the broker sees it: %v", err)
	}
}

// Notes that a crash has left half written do no harm.
func TestHalfWrittenNotes(t *testing.T) { bubble(t, testHalfWrittenNotes) }

func testHalfWrittenNotes(t *testing.T) {
	p := newOpenedSeedWorld(t, "0\n0\n")
	for _, dir := range []string{seed.UnopenedDir, seed.FreshDir} {
		p.write(filepath.Join(".tierfs", dir, durable.TempPrefix+"0123456789abcdef"), nil)
	}
	p.reopen()
	p.startBroker()
	p.wantRecoveryPoints("0\n1\nu 1 END\n")
	if left := p.left(seed.UnopenedDir, seed.FreshDir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// A rollback waits until the kernel has forgotten the directory's name.
func TestRollbackOutlastsCachedName(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newSeedWorld(t)
		p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
		cached, began := p.v.Tracker.Unopened(p.dir("u-1").Handle), time.Now()
		opened, err := p.v.Seeder.Attached().Discard("u-1")
		if took := time.Since(began); !cached || opened || err != nil || took <= backing.UnopenedTimeout {
			t.Errorf("cached %v, opened %v, after %v: %v", cached, opened, took, err)
		}
	})
}

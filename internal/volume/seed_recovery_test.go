package volume

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/volume/seed"
)

// newOpenedSeedWorld returns a world whose broker has opened the seeded partition u-1, and has the given
// recovery points.
func newOpenedSeedWorld(t *testing.T, points string) *seedWorld {
	p := newSeedWorld(t)
	p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
	p.openAsBroker("u-1")
	p.write(seed.RecoveryFile, []byte(points))
	return p
}

// wantRecoveryPoints checks the checkpoint's content. END stands for the offset after the seeded
// segments.
func (p *seedWorld) wantRecoveryPoints(want string) {
	p.t.Helper()
	want = strings.ReplaceAll(want, "END", strconv.FormatUint(p.starts[2], 10))
	if got, err := os.ReadFile(filepath.Join(p.path, seed.RecoveryFile)); err != nil || string(got) != want {
		p.t.Errorf("recovery points %q, %v; want %q", got, err, want)
	}
}

// The first broker startup after seeding finds the partition's recovery point, whatever has
// happened in between. Entries that Kafka wrote are kept, and nothing is added at later startups.
func TestSeededRecoveryPoint(t *testing.T) {
	const without, with = "0\n1\nt 0 7\n", "0\n2\nt 0 7\nu 1 END\n"
	crashIn := func(step string) func(*seedWorld) {
		return func(p *seedWorld) { p.crashIn(step, p.startBroker); p.reopen() }
	}
	for title, c := range map[string]struct {
		before, after string
		between       func(*seedWorld)
	}{
		"missing":              {without, with, nil},
		"no checkpoint yet":    {"", "0\n1\nu 1 END\n", nil},
		"written by Kafka":     {"0\n1\nu 1 3\n", "0\n1\nu 1 3\n", nil},
		"unknown version":      {"1\n0\n", "1\n0\n", nil},
		"a takeover":           {without, with, func(p *seedWorld) { p.takeOver(nil) }},
		"a new mount":          {without, with, func(p *seedWorld) { p.reopen() }},
		"crash before the add": {without, with, crashIn("plant:recovery-points")},
		"crash after the add":  {without, with, crashIn("plant:fresh-gone")},
		"a later segment":      {without, with, func(p *seedWorld) { p.write("u-1/"+name(p.starts[2]+100), nil) }},
		"another is not opened": {without, with, func(p *seedWorld) {
			p.do(p.v.Seeder.Seed(p.t.Context(), p.request("u-2")))
		}},
		"deleted": {without, without, func(p *seedWorld) {
			p.do(p.v.Namespace.Rename(p.dir("."), "u-1", p.dir("."), "u-1.0123-delete", 0))
		}},
	} {
		runInBubble(t, title, func(t *testing.T) {
			p := newOpenedSeedWorld(t, c.before)
			if c.between != nil {
				c.between(p)
			}
			p.startBroker()
			p.wantRecoveryPoints(c.after)

			p.write(seed.RecoveryFile, []byte(without))
			p.reopen()
			p.startBroker()
			p.wantRecoveryPoints(without)
		})
	}
}

package volume

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// seedWorld is a volume with a running broker, into which a partition of another volume can be
// seeded.
type seedWorld struct {
	*world
	from *world
	lock *File
}

func newSeedWorld(t *testing.T) *seedWorld {
	all := replicas(t, 2, 3)
	p := &seedWorld{world: all[1], from: all[0]}
	p.from.do(p.from.upload("t-0", 0))
	p.from.do(p.from.upload("t-0", p.from.starts[1]))
	p.write(seed.BrokerLock, nil)
	p.startBroker()
	return p
}

// startBroker opens the lock file as Kafka does.
func (p *seedWorld) startBroker() {
	p.t.Helper()
	e, err := p.v.Namespace.Lookup(p.dir("."), seed.BrokerLock)
	p.do(err)
	p.lock = e.File
	p.do(p.lock.AdmitStartup(1))
	p.lock.Opened(true)
}

// openAsBroker opens the active segment of a seeded partition as Kafka does.
func (p *seedWorld) openAsBroker(dir string) {
	p.t.Helper()
	e, err := p.v.Namespace.Lookup(p.dir(dir), name(p.starts[2]))
	p.do(err)
	p.do(e.File.AdmitStartup(1))
	e.File.Release()
}

// request describes the other volume's partition under another name.
func (p *seedWorld) request(name string) seed.Request {
	p.t.Helper()
	m, err := p.from.partition("t-0").Manifest()
	p.do(err)
	m.Next = p.starts[2]
	return seed.Request{
		Mode: seed.ModeReplica, Name: name, Shared: bucket.SharedKey("p", "c", "t-0"), Manifest: m,
		Sidecars: func(context.Context, int) (map[string][]byte, error) { return nil, nil },
	}
}

// left returns the names in the given directories of .tierfs, which need not exist.
func (p *seedWorld) left(dirs ...string) (names []string) {
	for _, dir := range dirs {
		found, err := filepath.Glob(filepath.Join(p.path, ".tierfs", dir, "*"))
		p.do(err)
		names = append(names, found...)
	}
	return names
}

// A broker can use a seeded partition at once. All segments are remote, read correctly, and have a
// reference. The kernel may cache the directory's name only briefly until a broker has opened it.
func TestSeed(t *testing.T) { bubble(t, testSeed) }

func testSeed(t *testing.T) {
	p := newSeedWorld(t)
	p.do(p.v.Seeder.Check(t.Context()))
	p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
	for i, start := range p.starts[:2] {
		if s := p.segment("u-1", start); s.State != Remote || s.Record.Incarnation != p.partition("u-1").state.ID() {
			t.Errorf("segment %d: %v %+v", start, s.State, s.Record)
		}
		p.wantContent(p.dir("u-1"), name(start), p.from.logs[p.starts[i]])
	}
	if s := p.partition("u-1").Segments(); len(s) != 3 || !s[2].Active || s[2].Start != p.starts[2] {
		t.Errorf("segments %+v", s)
	}
	if n := refs(p.store); n != 4 {
		t.Errorf("%d refs", n)
	}
	if left := p.left("intents", "planting"); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	if err := p.v.Seeder.Seed(t.Context(), p.request("u-1")); !errors.Is(err, seed.ErrExists) {
		t.Errorf("again: %v", err)
	}
	dir := p.dir("u-1")
	if !p.v.Tracker.Unopened(dir.Handle) {
		t.Error("the kernel may keep the name")
	}
	e, err := p.v.Namespace.Lookup(dir, name(p.starts[2]))
	p.do(err)
	p.do(e.File.AdmitStartup(1))
	e.File.OpenedBy(1, false)
	if p.v.Cold.Starting(1) {
		t.Error("the broker counts as one that starts")
	}
	if p.v.Tracker.Unopened(dir.Handle) || len(p.left("planted")) > 0 {
		t.Error("a broker uses the partition, but it counts as unopened")
	}
	e.File.Release()
	p.reopen()
	p.wantContent(p.dir("u-1"), name(0), p.from.logs[0])
}

// A seeded partition that is still unopened when a broker starts is removed before the broker can
// see it, and its references are released. The same happens at a new mount.
func TestSeedRolledBack(t *testing.T) {
	for name, start := range map[string]func(*seedWorld){
		"a start of the broker": func(p *seedWorld) { p.startBroker() },
		"a start after a clean stop": func(p *seedWorld) {
			p.do(p.v.Namespace.Unlink(p.dir("."), seed.BrokerLock))
			fd, e, err := p.v.Namespace.Create(p.dir("."), seed.BrokerLock, unix.O_RDWR, 0o644)
			p.do(err)
			e.File.Release()
			p.do(unix.Close(fd))
		},
		"a mount": func(p *seedWorld) { p.reopen() },
	} {
		runInBubble(t, name, func(t *testing.T) {
			p := newSeedWorld(t)
			p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
			start(p)
			if _, err := p.v.Namespace.Lookup(p.dir("."), "u-1"); !errors.Is(err, unix.ENOENT) {
				t.Errorf("the broker sees it: %v", err)
			}
			if _, ok := p.v.Table.PartitionOf("u-1"); ok {
				t.Error("it is in the segment table")
			}
			p.v.Tracker.Wait()
			for range 4 {
				p.collectAll()
			}
			if n := refs(p.store); n != 2 {
				t.Errorf("%d refs", n)
			}
			if left := p.left("planting", "planted", "tombstones"); len(left) > 0 {
				t.Errorf("left: %v", left)
			}
			p.from.wantContent(p.from.dir("t-0"), "00000000000000000000.log", p.from.logs[0])
		})
	}
}

// A crash at any step leaves either the complete partition or nothing. The next mount rolls it back
// in any case, and releases its references.
func TestSeedCrash(t *testing.T) {
	var steps []string
	bubble(t, func(t *testing.T) {
		p := newSeedWorld(t)
		p.step = func(s string) { steps = append(steps, s) }
		p.do(p.v.Seeder.Seed(t.Context(), p.request("u-1")))
	})
	if !strings.Contains(strings.Join(steps, " "), "plant:make") {
		t.Fatalf("the seeding has recorded only the steps %q", steps)
	}

	for i, step := range steps {
		runInBubble(t, fmt.Sprintf("%d %s", i, step), func(t *testing.T) {
			p := newSeedWorld(t)
			p.crashAt(i, func() { _ = p.v.Seeder.Seed(t.Context(), p.request("u-1")) })
			p.reopen()
			if _, ok := p.v.Table.PartitionOf("u-1"); ok {
				t.Error("it is in the segment table")
			}
			for range 4 {
				p.collectAll()
			}
			if n := refs(p.store); n != 2 {
				t.Errorf("%d refs", n)
			}
			if left := p.left("planting", "planted", "tombstones", "intents"); len(left) > 0 {
				t.Errorf("left: %v", left)
			}
		})
	}
}

// Seeding requires a running Kafka and a sharing group.
func TestCanSeed(t *testing.T) { bubble(t, testCanSeed) }

func testCanSeed(t *testing.T) {
	p := newSeedWorld(t)
	p.lock.Closed(true)
	if err := p.v.Seeder.Check(t.Context()); err == nil {
		t.Error("no broker runs")
	}
	p.startBroker()
	p.do(p.v.Seeder.Check(t.Context()))
	p.group = ""
	p.reopen()
	p.startBroker()
	if err := p.v.Seeder.Check(t.Context()); err == nil {
		t.Error("it shares nothing")
	}
	if p.v.Table.Broker().Kind() != layout.Kafka {
		t.Error("no Kafka")
	}
}

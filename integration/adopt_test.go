package integration

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// backlog is the data that a broker has before tierfs is installed. The oldest segments of the
// topic "old" have an old message format.
var backlog = []topic{
	{name: "orders", create: []string{"partitions=2", "min=1000", "max=9000", "config.segment.bytes=1048576"}, produce: []string{"batch=65536"}, records: 3000},
	{
		name: "events", create: []string{"partitions=2", "payload=text", "config.segment.bytes=1048576"}, records: 12000, txn: true,
		produce: []string{"mode=txn", "txn=300", "abort=4", "compression=lz4"},
	},
	{name: "old", create: []string{"partitions=1", "min=1000", "max=9000", "config.segment.bytes=1048576"}, records: 1500},
}

// TestAdoption puts an existing broker on tierfs, takes it off again before any eviction, and then
// puts it on permanently, without losing a record. A mount is refused while the broker runs, no
// segment changes, no segment is uploaded twice, and evicted segments are read from the store,
// including those in old formats.
func TestAdoption(t *testing.T) {
	t.Parallel()
	tested := stores[:1]
	if soak() {
		tested = stores
	}
	for _, store := range tested {
		t.Run(store.name, func(t *testing.T) {
			t.Parallel()
			adoption(newFixture(t, store.open(t), rig.Options{Binary: checked}))
		})
	}
}

func adoption(f *fixture) {
	f.must(f.Client.Format(f.ctx, f.Broker))
	f.must(f.Broker.Start(f.ctx))
	f.produce(backlog)
	f.refusesWhileUsed()
	f.must(f.Broker.Stop())
	f.ageSegments("old")

	logs := f.segments()
	f.up()
	unchanged(f.t, logs, f.segments())
	f.must(f.Checkpointed(f.ctx))
	f.eventually("all sealed segments are uploaded", func() (bool, error) {
		s := f.status()
		return s.Segments["uploaded"] > 3 && s.UploadLag == 0, nil
	})
	uploaded := f.withoutTierfs()

	f.up()
	unchanged(f.t, logs, restrict(f.segments(), logs))
	f.evict()
	for path := range sealed(logs) {
		if _, ok := f.remote()[path]; !ok && !strings.HasPrefix(path, "__") {
			f.t.Errorf("%s of the backlog was not evicted", path)
		}
	}
	f.checkHidden()
	f.must(f.DropPages())
	f.consume(backlog, 10)
	now := f.objects("orders")
	for key := range uploaded {
		if _, ok := now[key]; !ok {
			f.t.Errorf("%s was given up", filepath.Base(key))
		}
	}
}

// refusesWhileUsed checks that mounting over the directory of a running broker fails and changes
// nothing.
func (f *fixture) refusesWhileUsed() {
	f.t.Helper()
	before, rest := f.picture(f.BackingDir), sealed(f.segments())
	refuses(f.t, f.Daemon, []string{"mount", "--config", f.Daemon.Config(), f.BackingDir}, fmt.Sprint(f.Broker.PID()), "java")
	unchanged(f.t, before, f.picture(f.BackingDir))
	for path, now := range f.segments() {
		if was, ok := rest[path]; ok && was != now {
			f.t.Errorf("%s was %v and is %v", path, was, now)
		}
	}
}

// withoutTierfs removes tierfs before any eviction and runs the broker on the plain directory for a
// while. It returns the uploaded objects.
func (f *fixture) withoutTierfs() map[string]int64 {
	f.t.Helper()
	f.must(f.Broker.Stop())
	f.must(f.Daemon.Stop())
	uploaded := f.objects("orders")
	if info, err := os.Stat(f.BackingDir); err != nil || info.Mode().Perm() != 0o755 {
		f.t.Errorf("the source is closed: %v, %v", info.Mode(), err)
	}
	f.must(f.Broker.Start(f.ctx))
	f.consume(backlog[:1], 5)
	f.must(f.Broker.Stop())
	return uploaded
}

// picture returns a snapshot of everything in a directory that a refused mount could have changed.
// It omits sizes and times, because the running broker keeps writing to its internal topics, and
// writes transaction markers to others.
func (f *fixture) picture(dir string) map[string]string {
	f.t.Helper()
	all := map[string]string{}
	f.walk(dir, func(path string, e fs.DirEntry) {
		info, err := e.Info()
		if os.IsNotExist(err) {
			return
		}
		f.must(err)
		// the rest changes under a running broker
		if segment.MatchString(e.Name()) || e.IsDir() && filepath.Dir(path) == "." {
			all[path] = info.Mode().String()
		}
		if strings.HasPrefix(e.Name(), ".tierfs") {
			all[path] = "is there"
		}
	})
	return all
}

//go:build nightly || raced

package mount

import (
	be "encoding/binary"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// backlog is the data that a broker has before tierfs is installed. The oldest segments of the
// topic "old" have an old message format.
var backlog = []fixture.Topic{
	{Name: "orders", Create: []string{"partitions=2", "min=1000", "max=9000", "config.segment.bytes=1048576"}, Produce: []string{"batch=65536"}, Records: 3000},
	{
		Name: "events", Create: []string{"partitions=2", "payload=text", "config.segment.bytes=1048576"}, Records: 12000, Txn: true,
		Produce: []string{"mode=txn", "txn=300", "abort=4", "compression=lz4"},
	},
	{Name: "old", Create: []string{"partitions=1", "min=1000", "max=9000", "config.segment.bytes=1048576"}, Records: 1500},
}

// TestAdoption puts an existing broker on tierfs, takes it off again before any eviction, and then
// puts it on permanently, without losing a record. A mount is refused while the broker runs, no
// segment changes, no segment is uploaded twice, and evicted segments are read from the store,
// including those in old formats.
func TestAdoption(t *testing.T) {
	t.Parallel()
	tested := fixture.Stores[:1]
	if fixture.Soak() {
		tested = fixture.Stores
	}
	for _, store := range tested {
		t.Run(store.Name, func(t *testing.T) {
			t.Parallel()
			adoption(fixture.NewNode(t, store.Open(t), rig.Options{Binary: fixture.RaceBinary}))
		})
	}
}

func adoption(f *fixture.Node) {
	f.Must(f.Client.Format(f.Ctx, f.Broker))
	f.Must(f.Broker.Start(f.Ctx))
	f.Produce(backlog)
	checkRefusedWhileUsed(f)
	f.Must(f.Broker.Stop())
	ageSegments(f, "old")

	logs := f.Segments()
	f.MustUp()
	fixture.Unchanged(f.T, logs, f.Segments())
	f.Must(f.Checkpointed(f.Ctx))
	f.Eventually("all sealed segments are uploaded", func() (bool, error) {
		s := f.Status()
		return s.Segments["uploaded"] > 3 && s.UploadLag == 0, nil
	})
	uploaded := withoutTierfs(f)

	f.MustUp()
	fixture.Unchanged(f.T, logs, fixture.Restrict(f.Segments(), logs))
	f.Evict()
	for path := range fixture.Sealed(logs) {
		if _, ok := f.Remote()[path]; !ok && !strings.HasPrefix(path, "__") {
			f.T.Errorf("%s of the backlog was not evicted", path)
		}
	}
	f.CheckHidden()
	f.Must(f.DropPages())
	f.Consume(backlog, 10)
	now := f.Objects("orders")
	for key := range uploaded {
		if _, ok := now[key]; !ok {
			f.T.Errorf("%s was given up", filepath.Base(key))
		}
	}
}

// checkRefusedWhileUsed checks that mounting over the directory of a running broker fails and
// changes nothing.
func checkRefusedWhileUsed(f *fixture.Node) {
	f.T.Helper()
	before, rest := snapshotInUse(f, f.BackingDir), fixture.Sealed(f.Segments())
	refuses(f.T, f.Daemon, []string{"mount", "--config", f.Daemon.Config(), f.BackingDir}, fmt.Sprint(f.Broker.PID()), "java")
	fixture.Unchanged(f.T, before, snapshotInUse(f, f.BackingDir))
	for path, now := range f.Segments() {
		if was, ok := rest[path]; ok && was != now {
			f.T.Errorf("%s was %v and is %v", path, was, now)
		}
	}
}

// withoutTierfs removes tierfs before any eviction and runs the broker on the plain directory for a
// while. It returns the uploaded objects.
func withoutTierfs(f *fixture.Node) map[string]int64 {
	f.T.Helper()
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	uploaded := f.Objects("orders")
	if info, err := os.Stat(f.BackingDir); err != nil || info.Mode().Perm() != 0o755 {
		f.T.Errorf("the source is closed: %v, %v", info.Mode(), err)
	}
	f.Must(f.Broker.Start(f.Ctx))
	f.Consume(backlog[:1], 5)
	f.Must(f.Broker.Stop())
	return uploaded
}

// snapshotInUse returns a snapshot of everything in a directory that a refused mount could have
// changed. It omits sizes and times, because the running broker keeps writing to its internal
// topics, and writes transaction markers to others.
func snapshotInUse(f *fixture.Node, dir string) map[string]string {
	f.T.Helper()
	all := map[string]string{}
	f.Walk(dir, func(path string, e fs.DirEntry) {
		info, err := e.Info()
		if os.IsNotExist(err) {
			return
		}
		f.Must(err)
		// the rest changes under a running broker
		if fixture.SegmentName.MatchString(e.Name()) || (e.IsDir() && filepath.Dir(path) == ".") {
			all[path] = info.Mode().String()
		}
		if strings.HasPrefix(e.Name(), ".tierfs") {
			all[path] = "is there"
		}
	})
	return all
}

// ageSegments converts the first segments of a topic's partition 0 to the message format from
// before Kafka 0.11, as found on an upgraded broker. The broker must be stopped.
func ageSegments(f *fixture.Node, topic string) {
	f.T.Helper()
	logs := slices.Sorted(maps.Keys(fixture.WithPrefix(fixture.Sealed(f.Segments()), topic+"-0/")))
	if len(logs) < 4 {
		f.T.Fatalf("%s has %d sealed segments", topic, len(logs))
	}
	for i, path := range logs[:3] {
		ageSegment(f, path, i == 2)
	}
}

// ageSegment rewrites a segment of the stopped broker in message version 1, or only the first half
// of its batches if half is set. It removes the indexes, which the broker rebuilds.
func ageSegment(f *fixture.Node, path string, half bool) {
	f.T.Helper()
	whole := filepath.Join(f.BackingDir, path)
	log, err := os.ReadFile(whole)
	f.Must(err)
	var aged []byte
	for at := 0; at < len(log); {
		batch := log[at : at+12+int(be.BigEndian.Uint32(log[at+8:]))]
		if half && at > len(log)/2 {
			aged = append(aged, batch...)
		} else {
			aged = append(aged, messagesOf(batch)...)
		}
		at += len(batch)
	}
	f.Must(os.WriteFile(whole, aged, 0o644))
	for _, suffix := range []string{".index", ".timeindex"} {
		f.Must(os.Remove(strings.TrimSuffix(whole, ".log") + suffix))
	}
}

// messagesOf are the records of an uncompressed batch, which have no headers, as messages of version 1.
func messagesOf(batch []byte) (out []byte) {
	base, first := be.BigEndian.Uint64(batch), int64(be.BigEndian.Uint64(batch[27:]))
	rest := batch[61:]
	number := func() int64 {
		v, n := be.Varint(rest)
		rest = rest[n:]
		return v
	}
	bytes := func() []byte {
		n := number()
		if n < 0 {
			return nil
		}
		b := rest[:n]
		rest = rest[n:]
		return b
	}
	for len(rest) > 0 {
		number()        // length
		rest = rest[1:] // attributes
		at, offset := number(), number()
		key, value := bytes(), bytes()
		number() // headers: none
		out = append(out, segmenttest.KafkaMessage(base+uint64(offset), 1, time.UnixMilli(first+at), key, value)...)
	}
	return out
}

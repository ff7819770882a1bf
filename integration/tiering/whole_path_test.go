//go:build system

package tiering

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// wideAll is data of every kind that a producer can make: 560 MiB in the broker's logs, 11 partitions.
var wideAll = []fixture.Topic{
	{Name: "plain", Create: []string{"partitions=3", "min=1000", "max=9000"}, Produce: []string{"mode=idempotent", "batch=65536"}, Records: 42000, Short: 4200},
	{Name: "small", Create: []string{"partitions=2", "min=10", "max=300"}, Produce: []string{"mode=plain"}, Records: 100000, Short: 20000},
	{Name: "lz4", Create: []string{"partitions=2", "min=1000", "max=9000", "payload=text"}, Produce: []string{"compression=lz4", "batch=131072"}, Records: 32000, Short: 3200},
	{Name: "zstd", Create: []string{"partitions=1", "min=1000", "max=9000", "payload=text"}, Produce: []string{"compression=zstd", "batch=131072"}, Records: 32000, Short: 3200},
	{Name: "gzip", Create: []string{"partitions=1", "min=1000", "max=9000", "payload=text"}, Produce: []string{"compression=gzip", "batch=131072"}, Records: 6000, Short: 1200},
	{Name: "txn", Create: []string{"partitions=2", "min=1000", "max=9000"}, Produce: []string{"mode=txn", "txn=400", "abort=5", "batch=65536"}, Records: 32000, Short: 3200, Txn: true},
}

// wide is wideAll in the long form. The short one has fewer records, in segments of a quarter of
// the size, so that each partition still has sealed ones.
func wide() []fixture.Topic {
	if fixture.Soak() {
		return wideAll
	}
	topics := slices.Clone(wideAll)
	for i := range topics {
		topics[i].Records = topics[i].Short
		topics[i].Create = append(slices.Clone(topics[i].Create), "config.segment.bytes=1048576")
	}
	return topics
}

// TestWholePath checks the project's central guarantee: a broker's segments are evicted while it
// has them open, and every byte stays readable. The short form uses S3, because most other tests
// with a broker use a directory store.
func TestWholePath(t *testing.T) {
	t.Parallel()
	tested := fixture.Stores[1:]
	if fixture.Soak() {
		tested = fixture.Stores
	}
	for _, store := range tested {
		t.Run(store.Name, func(t *testing.T) {
			t.Parallel()
			wholePath(fixture.NewNode(t, store.Open(t), rig.Options{}))
		})
	}
}

func wholePath(f *fixture.Node) {
	f.MustUp()
	f.Produce(wide())
	f.Must(f.Checkpointed(f.Ctx))
	before, open, logs, pid := f.DiskUsage(), f.OpenLogs(), f.Segments(), f.Broker.PID()
	var active int64 // bytes that have to stay
	for path, a := range logs {
		if _, ok := fixture.Sealed(logs)[path]; !ok {
			active += a.Size
		}
	}
	if before < 3*active {
		f.T.Fatalf("of %d MiB that were produced %d are in active segments: this shows nothing", before>>20, active>>20)
	}

	f.Evict()
	after := f.DiskUsage()
	f.T.Logf("the source took %d MiB, now %d MiB, %d of them in active segments", before>>20, after>>20, active>>20)
	if after > active+before/10 {
		f.T.Errorf("the source took %d bytes and still takes %d", before, after)
	}
	checkSameBroker(f, pid, open)
	fixture.Unchanged(f.T, logs, f.Segments())
	remote := f.Remote()
	for path := range fixture.Sealed(logs) {
		if size, ok := remote[path]; !strings.HasPrefix(path, "__") && (!ok || size != 128) {
			f.T.Errorf("%s is sealed and was not evicted (marker of %d bytes)", path, size)
		}
	}
	f.CheckHidden()

	f.Must(f.DropPages())
	f.Consume(wide(), 40)
	if got, want := f.Metric("tierfs_store_bytes_total", "op", "get"), f.Status().Bytes["remote"]; want == 0 || int64(got) < want {
		f.T.Errorf("%d bytes are in the store only, and %.0f were fetched to read them all", want, got)
	}
	checkSameBroker(f, pid, open)
	restartBroker(f)
	restartDaemon(f)
	f.CheckHidden()
}

// checkSameBroker checks that the broker has the same process and the same segment descriptors as
// before.
func checkSameBroker(f *fixture.Node, pid int, open []string) {
	f.T.Helper()
	if !f.Broker.Process().Running() || f.Broker.PID() != pid {
		f.T.Fatal("the broker is not the process that it was")
	}
	if now := f.OpenLogs(); !slices.Equal(now, open) {
		f.T.Errorf("the broker's descriptors changed from\n%s\nto\n%s", strings.Join(open, "\n"), strings.Join(now, "\n"))
	}
}

// restartBroker shows that a clean start over evicted segments needs nothing from the store.
func restartBroker(f *fixture.Node) {
	f.Must(f.Broker.Stop())
	f.Must(f.DropPages())
	before := fixture.StoreReadsOf(f.Metric)
	f.Must(f.Broker.Start(f.Ctx))
	if now := fixture.StoreReadsOf(f.Metric); now != before {
		f.T.Errorf("a clean start of the broker read segments from the store: %+v, before %+v", now, before)
	}
	f.Consume(wide()[1:2], 5)
}

// restartDaemon shows that a clean restart changes nothing, what was cached included.
func restartDaemon(f *fixture.Node) {
	f.Must(f.Broker.Stop())
	logs, status := f.Segments(), f.Status()
	f.Must(f.Daemon.Stop())
	f.Must(f.Daemon.Start(f.Ctx))
	fixture.Unchanged(f.T, logs, f.Segments())
	now := f.Status()
	if now.Volume != status.Volume || !maps.Equal(now.Segments, status.Segments) {
		f.T.Errorf("the status changed from %+v to %+v", status, now)
	}
	// The first claim must succeed. A mount that waits for an old heartbeat takes minutes.
	f.Must(wait.Within(f.Ctx, 30*time.Second, func() (bool, error) { return f.Status().Owner, nil }))
	f.Must(f.Broker.Start(f.Ctx))
	f.Consume(wide(), 10)
	if reads := fixture.StoreReadsOf(f.Metric); reads != (fixture.StoreReads{}) {
		f.T.Errorf("all was cached before the restart, and after it segments were read from the store: %+v", reads)
	}
}

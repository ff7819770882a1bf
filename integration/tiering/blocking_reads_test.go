//go:build nightly

package tiering

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// readTimeout is the cold read timeout of the settings in impatient.
const (
	readTimeout      = time.Second
	shortReadTimeout = "[fetch]\ntimeout = \"1 s\"\nbusy_timeout = \"100 ms\"\n"
)

// TestNoReadFails covers two of Kafka's own reads of evicted segments for which a single error is
// fatal: Kafka abandons a move to another log directory, and log recovery truncates the log. The
// store is unreachable for much longer than the read timeout, so both reads must wait and then
// continue.
func TestNoReadFails(t *testing.T) {
	t.Parallel()
	store, p := fixture.FaultyStore(t)
	root := t.TempDir()
	other := filepath.Join(root, "other") // a plain directory
	if err := os.Mkdir(other, 0o755); err != nil {
		t.Fatal(err)
	}
	f := fixture.NewNode(t, store, rig.Options{
		Root: root, Settings: shortReadTimeout, Broker: map[string]string{"log.dirs": filepath.Join(root, "data") + "," + other},
	})
	f.MustUp()
	for _, topic := range []string{"moved", "recovered"} {
		f.MustDo("create", "topic="+topic, "config.segment.bytes=1048576")
		f.MustDo("move", "topic="+topic, "dir="+f.View())
		f.MustDo("produce", "topic="+topic, "records=5000", "batch=65536")
	}
	f.Evict()
	if a, b := len(f.Evicted("moved")), len(f.Evicted("recovered")); a < 3 || b < 3 {
		t.Fatalf("%d and %d segments are evicted", a, b)
	}
	f.Must(f.DropPages())
	t.Run("move", func(t *testing.T) { testMove(f.In(t), p, other) })
	t.Run("recovery", func(t *testing.T) { testLogRecovery(f.In(t), p) })
	f.CheckOnline()
}

// testMove has Kafka move a partition to another log directory while producers continue.
func testMove(f *fixture.Node, store *proxy.Proxy, to string) {
	f.Must(store.Set(f.Ctx, proxy.Refuse))
	move := f.Go("move", "topic=moved", "dir="+to)
	f.Eventually("the move waits for the store", func() (bool, error) { return f.Metric("tierfs_cold_reads_waiting") > 0, nil })
	time.Sleep(3 * readTimeout) // the outage must outlast the timeout
	f.MustDo("create", "topic=fresh")
	if r := f.MustDo("produce", "topic=fresh", "records=100"); r.Int("acked") != 100 || move.Ended() {
		f.T.Errorf("produced %v; the move has ended: %v", r, move.Ended())
	}
	f.Must(store.Set(f.Ctx, proxy.Pass))
	_, err := move.Wait(f.Ctx)
	f.Must(err)
	f.T.Logf("consumed %v", f.MustDo("consume", "topic=moved"))
}

// testLogRecovery starts a Kafka that must read every segment from the beginning, as it does after
// an earlier startup failed and left an empty recovery checkpoint. The startup phase must end when
// the broker serves, even without any write.
func testLogRecovery(f *fixture.Node, store *proxy.Proxy) {
	evicted, logs := fixture.WithPrefix(f.Remote(), "recovered-"), f.Segments()
	f.Must(f.Broker.Stop())
	f.Must(os.WriteFile(filepath.Join(f.View(), "recovery-point-offset-checkpoint"), []byte("0\n0\n"), 0o644))
	f.Must(os.Remove(filepath.Join(f.View(), ".kafka_cleanshutdown")))
	f.Must(f.DropPages())

	f.Must(store.Set(f.Ctx, proxy.Refuse))
	started := make(chan error, 1)
	go func() { started <- f.Broker.Start(f.Ctx) }()
	f.Eventually("the start waits for the store", func() (bool, error) {
		starts := f.Status().BrokerStarts
		return len(starts) == 1 && starts[0].PID == f.Broker.PID() && starts[0].SegmentsOpened > int64(len(evicted)) &&
			f.Metric("tierfs_cold_reads_waiting") > 0, nil
	})
	select {
	case err := <-started:
		f.T.Fatalf("the start has ended without its bytes: %v", err)
	case <-time.After(3 * readTimeout):
	}
	f.Must(store.Set(f.Ctx, proxy.Pass))
	f.Must(<-started)
	f.Eventually("the start is over", func() (bool, error) { return len(f.Status().BrokerStarts) == 0, nil })
	fixture.Unchanged(f.T, evicted, fixture.Restrict(f.Remote(), evicted))
	fixture.Unchanged(f.T, fixture.Restrict(logs, evicted), fixture.Restrict(f.Segments(), evicted))
	f.T.Logf("consumed %v", f.MustDo("consume", "topic=recovered"))
}

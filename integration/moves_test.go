package integration

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/integration/internal/proxy"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// patience is the cold read timeout of the settings in impatient.
const (
	patience  = time.Second
	impatient = "[fetch]\ntimeout = \"1 s\"\nbusy_timeout = \"100 ms\"\n"
)

// TestNoReadFails covers two of Kafka's own reads of evicted segments for which a single error is
// fatal: Kafka abandons a move to another log directory, and log recovery truncates the log. The
// store is unreachable for much longer than the read timeout, so both reads must wait and then
// continue.
func TestNoReadFails(t *testing.T) {
	t.Parallel()
	store, p := faultyStore(t)
	root := t.TempDir()
	other := filepath.Join(root, "other") // a plain directory
	if err := os.Mkdir(other, 0o755); err != nil {
		t.Fatal(err)
	}
	f := newFixture(t, store, rig.Options{
		Root: root, Settings: impatient, Broker: map[string]string{"log.dirs": filepath.Join(root, "data") + "," + other},
	})
	f.up()
	for _, topic := range []string{"moved", "recovered"} {
		f.do("create", "topic="+topic, "config.segment.bytes=1048576")
		f.do("move", "topic="+topic, "dir="+f.View())
		f.do("produce", "topic="+topic, "records=5000", "batch=65536")
	}
	f.evict()
	if a, b := len(f.evicted("moved")), len(f.evicted("recovered")); a < 3 || b < 3 {
		t.Fatalf("%d and %d segments are evicted", a, b)
	}
	f.must(f.DropPages())
	t.Run("move", func(t *testing.T) { f.in(t).moves(p, other) })
	t.Run("recovery", func(t *testing.T) { f.in(t).recovers(p) })
	f.online()
}

// moves has Kafka move a partition to another log directory while producers continue.
func (f *fixture) moves(store *proxy.Proxy, to string) {
	f.must(store.Set(f.ctx, proxy.Refuse))
	move := f.Go("move", "topic=moved", "dir="+to)
	f.eventually("the move waits for the store", func() (bool, error) { return f.metric("tierfs_cold_reads_waiting") > 0, nil })
	time.Sleep(3 * patience) // the outage must outlast the timeout
	f.do("create", "topic=fresh")
	if r := f.do("produce", "topic=fresh", "records=100"); r.Int("acked") != 100 || move.Ended() {
		f.t.Errorf("produced %v; the move has ended: %v", r, move.Ended())
	}
	f.must(store.Set(f.ctx, proxy.Pass))
	_, err := move.Wait(f.ctx)
	f.must(err)
	f.t.Logf("consumed %v", f.do("consume", "topic=moved"))
}

package integration

import (
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/integration/internal/proxy"
)

// recovers starts a Kafka that must read every segment from the beginning, as it does after an
// earlier startup failed and left an empty recovery checkpoint. The startup phase must end when the
// broker serves, even without any write.
func (f *fixture) recovers(store *proxy.Proxy) {
	evicted, logs := keep(f.remote(), "recovered-"), f.segments()
	f.must(f.Broker.Stop())
	f.must(os.WriteFile(filepath.Join(f.View(), "recovery-point-offset-checkpoint"), []byte("0\n0\n"), 0o644))
	f.must(os.Remove(filepath.Join(f.View(), ".kafka_cleanshutdown")))
	f.must(f.DropPages())

	f.must(store.Set(f.ctx, proxy.Refuse))
	started := make(chan error, 1)
	go func() { started <- f.Broker.Start(f.ctx) }()
	f.eventually("the start waits for the store", func() (bool, error) {
		starts := f.status().BrokerStarts
		return len(starts) == 1 && starts[0].PID == f.Broker.PID() && starts[0].SegmentsOpened > int64(len(evicted)) &&
			f.metric("tierfs_cold_reads_waiting") > 0, nil
	})
	select {
	case err := <-started:
		f.t.Fatalf("the start has ended without its bytes: %v", err)
	case <-time.After(3 * patience):
	}
	f.must(store.Set(f.ctx, proxy.Pass))
	f.must(<-started)
	f.eventually("the start is over", func() (bool, error) { return len(f.status().BrokerStarts) == 0, nil })
	unchanged(f.t, evicted, restrict(f.remote(), evicted))
	unchanged(f.t, restrict(logs, evicted), restrict(f.segments(), evicted))
	f.t.Logf("consumed %v", f.do("consume", "topic=recovered"))
}

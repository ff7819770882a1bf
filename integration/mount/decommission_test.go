//go:build nightly

package mount

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestDecommission takes a broker off tierfs permanently while a producer writes. Every segment is
// rehydrated, the store is empty afterwards, and Kafka runs on the plain directory.
func TestDecommission(t *testing.T) {
	t.Parallel()
	store := fixture.FSStore(t)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto") // the default, which the rig turns off for a single broker
	f := fixture.NewNode(t, store, rig.Options{})
	f.MustUp()
	f.Produce(fixture.FewRecords)
	run := f.StartLoad()
	if len(f.Evicted("orders")) == 0 || len(f.Objects("/_shared/")) == 0 {
		t.Fatal("nothing was evicted, or nothing is shared")
	}
	t.Log(f.Tierfs("rehydrate", "--off", "--bandwidth", "4 MiB/s", f.View())) // for a second at least
	f.Must(run.More(f.Ctx, 100))
	if r, err := run.Stop(f.Ctx); err != nil || r.Int("failed") > 0 {
		t.Errorf("the producer: %v, %v", r, err)
	}
	f.Consume(fixture.FewRecords, 10)
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	if _, err := os.Lstat(filepath.Join(f.BackingDir, ".tierfs")); !os.IsNotExist(err) {
		t.Errorf(".tierfs is there: %v", err)
	}
	if left := f.Objects(""); len(left) > 0 {
		t.Errorf("objects stay: %v", left)
	}
	f.Must(f.Broker.Start(f.Ctx))
	f.Consume(fixture.FewRecords, 10)
	f.MustDo("consume", "topic=durable") // compared with what was acknowledged
	f.Must(f.Broker.Stop())
}

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestLeave takes a broker off tierfs permanently while a producer writes. Every segment is
// rehydrated, the store is empty afterwards, and Kafka runs on the plain directory.
func TestLeave(t *testing.T) {
	t.Parallel()
	store := fsStore(t)
	store.Env = append(store.Env, "TIERFS_STORE_SHARE=auto") // the default, which the rig turns off for a single broker
	f := newFixture(t, store, rig.Options{})
	f.up()
	f.produce(few)
	run := f.load()
	if len(f.evicted("orders")) == 0 || len(f.objects("/_shared/")) == 0 {
		t.Fatal("nothing was evicted, or nothing is shared")
	}
	t.Log(f.tierfs("rehydrate", "--off", "--bandwidth", "4 MiB/s", f.View())) // for a second at least
	f.must(run.More(f.ctx, 100))
	if r, err := run.Stop(f.ctx); err != nil || r.Int("failed") > 0 {
		t.Errorf("the producer: %v, %v", r, err)
	}
	f.consume(few, 10)
	f.must(f.Broker.Stop())
	f.must(f.Daemon.Stop())
	if _, err := os.Lstat(filepath.Join(f.BackingDir, ".tierfs")); !os.IsNotExist(err) {
		t.Errorf(".tierfs is there: %v", err)
	}
	if left := f.objects(""); len(left) > 0 {
		t.Errorf("objects stay: %v", left)
	}
	f.must(f.Broker.Start(f.ctx))
	f.consume(few, 10)
	f.do("consume", "topic=durable") // compared with what was acknowledged
	f.must(f.Broker.Stop())
}

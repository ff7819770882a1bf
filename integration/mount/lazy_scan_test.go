//go:build nightly

package mount

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestStartBeforeAllIsRead starts a broker on a mount that has not loaded any directory yet, as on
// a volume with a million segments. The broker finds all its records, needs no store request at
// startup, and is fully functional. The state is consistent once all directories are loaded.
func TestStartBeforeAllIsRead(t *testing.T) {
	t.Parallel()
	orders := filepath.Join(t.TempDir(), "orders")
	store := fixture.FSStore(t)
	store.Env = append(store.Env, "TIERFS_CRASHPOINTS="+orders)
	f := fixture.NewNode(t, store, rig.Options{Binary: fixture.RaceBinary})
	f.MustUp()
	for _, topic := range []string{"read", "written", "deleted"} {
		f.MustDo("create", "topic="+topic, "partitions=3", "config.segment.bytes=1048576")
		f.MustDo("produce", "topic="+topic, "records=8000", "batch=65536")
	}
	f.Evict()
	evicted := len(f.Remote())
	f.Must(f.Broker.Stop())
	f.Must(f.Daemon.Stop())
	f.Must(os.WriteFile(orders, []byte("hold directories\n"), 0o600))
	from := f.Daemon.Log().Len()
	f.Must(f.Daemon.Start(f.Ctx))
	f.Must(f.Broker.Start(f.Ctx))
	if n := f.Metric("tierfs_cold_read_seconds_count"); n != 0 {
		t.Errorf("%v reads of the broker's start waited for the store", n)
	}
	if status := f.Tierfs("status", f.View()); !strings.Contains(status, "still scanning some directories") {
		t.Errorf("nothing is unread: %s", status)
	}
	f.MustDo("consume", "topic=read")
	if f.Metric("tierfs_cold_read_seconds_count") == 0 {
		t.Error("what was evicted did not come from the store")
	}
	f.MustDo("produce", "topic=written", "records=3000", "batch=65536")
	f.MustDo("delete", "topic=deleted")
	f.MustDo("create", "topic=deleted", "partitions=3", "config.segment.bytes=1048576")
	f.MustDo("produce", "topic=deleted", "records=4000", "batch=65536")
	f.Must(os.Remove(orders))
	f.Must(f.Daemon.Log().Await(f.Ctx, f.Daemon.Process(), from, "scanned all directories"))
	f.Evict()
	if now := len(f.Remote()); evicted < 9 || now < evicted-9 {
		t.Errorf("%d segments were evicted, and %d are now", evicted, now)
	}
	f.Must(f.DropPages())
	for _, topic := range []string{"read", "written", "deleted"} {
		f.MustDo("consume", "topic="+topic)
	}
}

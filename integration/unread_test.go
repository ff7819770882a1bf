package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestStartBeforeAllIsRead starts a broker on a mount that has not loaded any directory yet, as on
// a volume with a million segments. The broker finds all its records, needs no store request at
// startup, and is fully functional. The state is consistent once all directories are loaded.
func TestStartBeforeAllIsRead(t *testing.T) {
	t.Parallel()
	orders := filepath.Join(t.TempDir(), "orders")
	store := fsStore(t)
	store.Env = append(store.Env, "TIERFS_CRASHPOINTS="+orders)
	f := newFixture(t, store, rig.Options{Binary: checked})
	f.up()
	for _, topic := range []string{"read", "written", "deleted"} {
		f.do("create", "topic="+topic, "partitions=3", "config.segment.bytes=1048576")
		f.do("produce", "topic="+topic, "records=8000", "batch=65536")
	}
	f.evict()
	evicted := len(f.remote())
	f.must(f.Broker.Stop())
	f.must(f.Daemon.Stop())
	f.must(os.WriteFile(orders, []byte("hold directories\n"), 0o600))
	from := f.Daemon.Log().Len()
	f.must(f.Daemon.Start(f.ctx))
	f.must(f.Broker.Start(f.ctx))
	if n := f.metric("tierfs_cold_read_seconds_count"); n != 0 {
		t.Errorf("%v reads of the broker's start waited for the store", n)
	}
	if status := f.tierfs("status", f.View()); !strings.Contains(status, "still scanning some directories") {
		t.Errorf("nothing is unread: %s", status)
	}
	f.do("consume", "topic=read")
	if f.metric("tierfs_cold_read_seconds_count") == 0 {
		t.Error("what was evicted did not come from the store")
	}
	f.do("produce", "topic=written", "records=3000", "batch=65536")
	f.do("delete", "topic=deleted")
	f.do("create", "topic=deleted", "partitions=3", "config.segment.bytes=1048576")
	f.do("produce", "topic=deleted", "records=4000", "batch=65536")
	f.must(os.Remove(orders))
	f.must(f.Daemon.Log().Await(f.ctx, f.Daemon.Process(), from, "scanned all directories"))
	f.evict()
	if now := len(f.remote()); evicted < 9 || now < evicted-9 {
		t.Errorf("%d segments were evicted, and %d are now", evicted, now)
	}
	f.must(f.DropPages())
	for _, topic := range []string{"read", "written", "deleted"} {
		f.do("consume", "topic="+topic)
	}
}

// TestTopicMadeAnew repeatedly deletes and recreates a topic while its segments are being uploaded.
// Consumers get the latest records, and no object of an earlier incarnation remains.
func TestTopicMadeAnew(t *testing.T) {
	t.Parallel()
	// The bandwidth is low, so that uploads are in flight.
	const settings = "[retention]\ndelete_grace = \"1 s\"\n[upload]\nbandwidth = \"2 MiB/s\"\n"
	f := newFixture(t, fsStore(t), rig.Options{Binary: checked, Settings: settings, Broker: map[string]string{"file.delete.delay.ms": "100"}})
	f.up()
	during := 0 // deletions of the topic while an upload was in flight
	for i := range 50 {
		if i > 0 {
			intents, err := os.ReadDir(filepath.Join(f.BackingPath(), ".tierfs", "intents"))
			f.must(err)
			during += min(len(intents), 1)
			f.do("delete", "topic=anew")
		}
		f.do("create", "topic=anew", "config.segment.bytes=1048576")
		f.do("produce", "topic=anew", "records=2300", "batch=262144")
	}
	t.Logf("%d deletions met an upload", during)
	if during == 0 {
		t.Error("no deletion has met an upload")
	}
	f.evict()
	f.must(f.DropPages())
	if r := f.do("consume", "topic=anew"); r.Int("records") != 2300 {
		t.Errorf("consumed %v", r)
	}
	f.eventually("the objects of what was before go", func() (bool, error) {
		objects, err := f.store.Objects("anew-", ".log")
		return len(objects) == len(f.evicted("anew")), err
	})
}

//go:build nightly

package tiering

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestRecreatedTopic repeatedly deletes and recreates a topic while its segments are being uploaded.
// Consumers get the latest records, and no object of an earlier incarnation remains.
func TestRecreatedTopic(t *testing.T) {
	t.Parallel()
	// The bandwidth is low, so that uploads are in flight.
	const settings = "[retention]\ndelete_grace = \"1 s\"\n[upload]\nbandwidth = \"2 MiB/s\"\n"
	// A new partition uploads nothing before the broker has checkpointed its high watermark.
	broker := map[string]string{"file.delete.delay.ms": "100", "replica.high.watermark.checkpoint.interval.ms": "100"}
	f := fixture.NewNode(t, fixture.FSStore(t), rig.Options{Binary: fixture.RaceBinary, Settings: settings, Broker: broker})
	f.MustUp()
	during := 0 // deletions of the topic while an upload was in flight
	for i := range 50 {
		if i > 0 {
			f.Eventually("an upload begins", func() (bool, error) {
				intents, err := os.ReadDir(filepath.Join(f.BackingPath(), ".tierfs", "intents"))
				during += min(len(intents), 1)
				// The pattern is valid.
				uploaded, _ := filepath.Glob(filepath.Join(f.BackingPath(), "recreated-0", "*.uploaded"))
				return len(intents) > 0 || len(uploaded) > 0, err
			})
			f.MustDo("delete", "topic=recreated")
		}
		f.MustDo("create", "topic=recreated", "config.segment.bytes=1048576")
		f.MustDo("produce", "topic=recreated", "records=2300", "batch=262144")
	}
	t.Logf("%d deletions met an upload", during)
	if during == 0 {
		t.Error("no deletion has met an upload")
	}
	f.Evict()
	f.Must(f.DropPages())
	if r := f.MustDo("consume", "topic=recreated"); r.Int("records") != 2300 {
		t.Errorf("consumed %v", r)
	}
	f.Eventually("the objects of what was before go", func() (bool, error) {
		objects, err := f.Store.Objects("recreated-", ".log")
		return len(objects) == len(f.Evicted("recreated")), err
	})
}

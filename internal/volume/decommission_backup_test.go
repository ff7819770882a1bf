package volume

import (
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
)

// Decommissioning deletes the volume's backup, but not that of an earlier volume of the name.
func TestDecommissionWithBackup(t *testing.T) { bubble(t, testDecommissionWithBackup) }

func testDecommissionWithBackup(t *testing.T) {
	w := newWorld(t, 3)
	tieringEnded(w)
	id := w.v.Owner.Identity()
	dir := bucket.JoinKey(w.v.opt.Prefix, id.Name)
	data, _, _ := segmenttest.Kafka(0, 2, 2, 10)
	p := tailtest.Partition{Partition: tail.Partition{Name: "t-0"}, Data: [][]byte{data}}
	tailtest.Write(t, bucket.Plain(w.store), dir, tail.Index{Volume: id.ID}, p)
	earlier, x := tailtest.Write(t, bucket.Plain(w.store), dir, tail.Index{Volume: "earlier"}, p)
	if done, err := w.v.Decommission(t.Context()); !done || err == nil || !strings.Contains(err.Error(), earlier.IndexKey()) {
		t.Errorf("%v, %v", done, err)
	}
	want := []string{w.v.Owner.HeartbeatKey(id.Epoch), earlier.PackKey(x.Partitions[0].Pieces[0].Pack), earlier.IndexKey()}
	if got := w.store.Keys(); !slices.Equal(got, want) {
		t.Errorf("the store has %v, want %v", got, want)
	}
}

package housekeep

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A new disk under an old name is running, and the old disk's objects are pinned all the same: its
// private ones, and the shared ones that no running volume references.
func TestEarlierVolumeOfTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := catalogtest.New(t)
		old := b.Replica("self", 1, 0)
		shared := old.Log("t-0").Upload(0, 10, 20)
		old.Private = true
		private := old.Log("u-0").Upload(0, 5)
		old.PutManifests()
		heartbeat, err := json.Marshal(bucket.Heartbeat{Volume: "old"})
		if err != nil {
			t.Fatal(err)
		}
		b.Object(bucket.HeartbeatKey(catalogtest.Prefix, "self", 0), heartbeat, nil)
		time.Sleep(time.Hour)
		current := b.Replica("self", 1, 0)
		current.Log("t-0").Upload(10, 20, 30)
		current.PutManifests()

		var m SilentMonitor
		o := SilentOptions{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix, Self: "self", StoreTime: now}
		if err := m.Pass(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		want := shared.Markers[0].Size + private.Markers[0].Size
		if got := m.Volumes(); len(got) != 1 || !got[0].Earlier || got[0].PinnedBytes != want || time.Since(got[0].Since) != time.Hour {
			t.Errorf("got %+v, want an earlier volume that pins %d bytes", got, want)
		}
	})
}

package volume

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
)

// Only the last heartbeat of a mount says that the volume is unmounted.
func TestHeartbeatAfterUnmount(t *testing.T) { bubble(t, testHeartbeatAfterUnmount) }

func testHeartbeatAfterUnmount(t *testing.T) {
	w := newWorld(t, 0)
	check := func(after string, err error, want bool) {
		t.Helper()
		w.do(err)
		var heartbeat bucket.Heartbeat
		b, _ := w.store.Bytes(w.v.Owner.HeartbeatKey(w.v.Owner.Identity().Epoch))
		w.do(json.Unmarshal(b, &heartbeat))
		if heartbeat.Unmounted != want {
			t.Errorf("after %s: unmounted is %v", after, heartbeat.Unmounted)
		}
	}
	check("the claim", w.v.Owner.Heartbeat(t.Context()), false)
	check("the last heartbeat", finalHeartbeat(w), true)
	check("a further heartbeat", w.v.Owner.Heartbeat(t.Context()), false)
	w.do(finalHeartbeat(w))
	w.reopen()
	check("the next mount", w.v.Owner.Heartbeat(t.Context()), false)
}

func TestReferencesNameTheVolumeID(t *testing.T) { bubble(t, testReferencesNameTheVolumeID) }

func testReferencesNameTheVolumeID(t *testing.T) {
	w := newWorld(t, 2)
	w.group = "g"
	w.reopen()
	claimed(w)
	w.remote(0)
	var got []share.Referrer
	for _, key := range w.store.Keys() {
		if b, _ := w.store.Bytes(key); strings.HasSuffix(key, ".ref") {
			got = append(got, share.ReferrerOf(b))
		}
	}
	if id := w.v.Owner.Identity(); len(got) != 1 || got[0] != (share.Referrer{Volume: "p/" + id.Name, ID: id.ID}) {
		t.Errorf("references: %+v", got)
	}
}

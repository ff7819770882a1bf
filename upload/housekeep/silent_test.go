package housekeep

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
)

// putVolume writes the owner object of a volume, and its heartbeat unless that is nil.
func putVolume(t *testing.T, s objstore.Store, name string, heartbeat *bucket.Heartbeat) {
	t.Helper()
	objects := map[string]any{bucket.OwnerKey("p", name): bucket.Owner{Volume: "id-" + name, Epoch: 1, WritesHeartbeats: heartbeat != nil, Broker: "node.id=7"}}
	if heartbeat != nil {
		objects[bucket.HeartbeatKey("p", name, 1)] = heartbeat
	}
	for key, content := range objects {
		body, err := json.Marshal(content)
		if err == nil {
			_, err = s.Put(t.Context(), key, objstore.BytesBody(body), objstore.PutOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func now(context.Context) (time.Time, error) { return time.Now(), nil }

func TestWhichVolumesAreSilent(t *testing.T) {
	for name, c := range map[string]struct {
		heartbeat *bucket.Heartbeat
		age       time.Duration
		silent    bool
	}{
		"running":                      {&bucket.Heartbeat{}, bucket.HeartbeatTimeout - time.Minute, false},
		"crashed":                      {&bucket.Heartbeat{}, bucket.HeartbeatTimeout + time.Minute, true},
		"restarting":                   {&bucket.Heartbeat{Unmounted: true}, time.Minute, false},
		"unmounted":                    {&bucket.Heartbeat{Unmounted: true}, 6 * time.Minute, true},
		"a version without heartbeats": {nil, 48 * time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := sim.New(sim.Options{})
				putVolume(t, s, "other", c.heartbeat)
				time.Sleep(c.age)
				putVolume(t, s, "self", &bucket.Heartbeat{})
				puts := s.Count("put")
				var m SilentMonitor
				o := SilentOptions{Store: bucket.Plain(s), Prefix: "p", SharePrefix: "p", Self: "self", StoreTime: now, Restart: 5 * time.Minute}
				if err := m.Pass(t.Context(), o); err != nil {
					t.Fatal(err)
				}
				got := m.Volumes()
				if len(got) > 1 || (len(got) == 1) != c.silent || s.Count("put") != puts {
					t.Fatalf("after %d PUTs the silent volumes are %+v", s.Count("put")-puts, got)
				}
				for _, v := range got {
					if v.Name != "other" || v.Node != "7" || v.Unmounted != c.heartbeat.Unmounted || time.Since(v.Since) != c.age || v.Counted.IsZero() {
						t.Errorf("the silent volume is %+v", v)
					}
				}
				lists := s.Count("list")
				for range minPasses - 1 {
					if err := m.Pass(t.Context(), o); err != nil || s.Count("list") != lists {
						t.Fatalf("a pass between two scans made %d listings: %v", s.Count("list")-lists, err)
					}
				}
			})
		})
	}
}

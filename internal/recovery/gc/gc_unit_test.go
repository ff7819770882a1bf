package gc_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/gc"
	"github.com/tierfs/tierfs/marker"
)

// private replaces the store with one that has a volume "v", silent for an hour, with private
// segments of t-0.
func (w *world) private(segments int) *catalogtest.Bucket {
	b := catalogtest.New(w.t)
	w.Store, w.opt.Store, b.Payload = b.Store, bucket.Plain(b.Store), 1
	b.Claim(0)
	b.Segment("t-0", marker.NewIncarnation(), 0, catalogtest.First)
	for range segments - 1 {
		b.Next("t-0")
	}
	b.PutManifests(nil)
	time.Sleep(time.Hour)
	return b
}

// A clone has the segments that it reads from its original, and pins none of them.
func TestListCloneOfPrivateSegments(t *testing.T) {
	inWorld(t, func(w *world) {
		w.private(3)
		w.clone("p/clone", "p/v", false)
		all := w.list()
		w.same("clone", []any{all["clone"].Segments, all["clone"].Bytes, all["clone"].Pinned}, []any{3, all["v"].Bytes, 0})
	})
}

// Private objects are deleted over many pages, and the owner object last. A failed run continues.
func TestRemovePrivate(t *testing.T) {
	inWorld(t, func(w *world) {
		w.private(700)
		w.put("p/v2/owner", "{}")
		var deletions atomic.Int64
		w.SetHook(func(_ context.Context, op, _ string) error {
			if op == "delete" && deletions.Add(1) == 1500 {
				return objstore.ErrAuth
			}
			return nil
		})
		p := w.plan("v")
		w.same("plan", []any{p.Objects, p.Lost}, "[2104 [t-0: offsets 0 to 27999]]")
		if err := w.run(p); !errors.Is(err, objstore.ErrAuth) || len(w.keys("p/v/owner")) == 0 {
			t.Fatalf("got %v", err)
		}
		p, last := w.plan("v"), ""
		w.SetHook(func(_ context.Context, _, key string) error { last = key; return nil })
		w.do(w.run(p))
		w.same("left, and deleted last", []any{w.Keys(), last}, "[[p/v2/owner] p/v/owner]")
	})
}

// Segments of another broker than Kafka have no log in the catalog, and are reported all the same.
func TestRemoveNestedPartitions(t *testing.T) {
	inWorld(t, func(w *world) {
		w.private(1).Segment("streams/1/partitions/0", marker.NewIncarnation(), 40, catalogtest.First)
		time.Sleep(time.Hour)
		if lost := w.plan("v").Lost; len(lost) != 2 || lost[0].Partition != "streams/1/partitions/0" || lost[0].From != 40 {
			t.Errorf("lost: %v", lost)
		}
	})
}

func TestHeartbeatStopsRun(t *testing.T) {
	inWorld(t, func(w *world) {
		w.private(1)
		p, before := w.plan("v"), w.Keys()
		w.put(bucket.HeartbeatKey("p", "v", 3), "{}")
		if err := w.run(p); !errors.Is(err, gc.ErrInUse) {
			t.Errorf("got %v", err)
		}
		w.same("keys", w.Keys(), before)
	})
}

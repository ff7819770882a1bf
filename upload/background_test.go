//go:build system

package upload

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/upload/evict"
	"github.com/tierfs/tierfs/upload/loop"
)

// A pause lets the running upload finish, prevents new uploads until Resume, and makes EvictNow
// fail.
func TestPause(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Concurrency = 1
		w.fill("a-0", 4)
		g := w.blockPuts()
		w.open()
		w.after(time.Second)
		w.b.Gate.Pause()
		close(g.release) // the upload in flight may finish
		w.after(time.Hour)
		w.want("a-0", "ullll")
		if !w.b.Gate.Paused() || !w.b.Status().Paused {
			t.Error("not paused")
		}
		if _, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil); !errors.Is(err, loop.ErrPaused) {
			t.Errorf("evict while paused: %v", err)
		}
		w.b.Gate.Resume()
		w.after(time.Second)
		w.want("a-0", "uuuul")
	})
}

// A stop turns the intent of a running upload into a tombstone, and EvictNow then gives
// ErrStopped.
func TestStopDuringUpload(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.blockPuts()
		w.open()
		w.after(time.Second)
		w.halt()
		if n := len(w.v.Deletions.Pending()); n != 1 {
			t.Errorf("%d tombstones of an upload that was given up", n)
		}
		if left, err := os.ReadDir(filepath.Join(w.path, ".tierfs/intents")); err != nil || len(left) != 0 {
			t.Errorf("intents left: %v, %v", left, err)
		}
		if _, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil); !errors.Is(err, loop.ErrStopped) {
			t.Errorf("evict after the end: %v", err)
		}
	})
}

// A mount that has lost ownership puts, evicts and deletes nothing, and reports that in its status
// and once in the log.
func TestNotOwner(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.checkpoint(map[string]uint64{"a-0": 1000})
		w.open()
		w.after(time.Second)
		w.want("a-0", "uul")
		w.deleteSegment("a-0", 0)
		// Another mount takes the volume over, and the garbage collector notices.
		owner := "p/" + w.v.Owner.Identity().Name + "/owner"
		claim, _ := w.store.Bytes(owner)
		other := strings.Replace(string(claim), `"epoch":1`, `"epoch":7`, 1)
		w.do(storetest.ErrOf(w.store.Put(w.t.Context(), owner, objstore.BytesBody([]byte(other)), objstore.PutOptions{})))
		w.after(2 * time.Hour)
		w.seal("a-0", 20)
		before := w.store.Count("put") + w.store.Count("delete")
		w.after(time.Hour)
		w.want("a-0", "ull")
		if n := w.store.Count("put") + w.store.Count("delete"); n != before || w.store.Count("delete") != 0 {
			t.Errorf("%d puts and deletes by a mount that is not the owner", n-before)
		}
		if _, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil); !errors.Is(err, ownership.ErrNotOwner) {
			t.Errorf("evict: %v", err)
		}
		s := w.b.Status()
		if !s.Disowned || !s.UploadStalled || len(w.v.Deletions.Pending()) != 1 {
			t.Errorf("status %+v", s)
		}
		if n := strings.Count(w.logs.String(), "not the volume's owner"); n != 1 {
			t.Errorf("said %d times:\n%s", n, w.logs.String())
		}
	})
}

// Until the store has confirmed the owner, nothing is uploaded and the status is stalled. Uploads
// then begin automatically.
func TestStoreUnreachableAtStartup(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		w.store.SetHook(func(context.Context, string, string) error { return objstore.ErrTransient })
		w.open()
		w.after(61 * time.Second)
		if s := w.b.Status(); !s.UploadStalled || s.Owner || len(w.puts.all()) != 0 {
			t.Errorf("status %+v", s)
		}
		w.store.SetHook(nil)
		w.after(11 * time.Second)
		w.want("a-0", "ul")
		if s := w.b.Status(); s.UploadStalled || !s.Owner {
			t.Errorf("status %+v", s)
		}
	})
}

// While nothing changes, the only requests are those for heartbeats, four for each heartbeat.
func TestNothingToDoCostsNothing(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 3)
		w.opt.Retention = evict.Retention{For: keepAll().For}
		var calls atomic.Int64
		w.opt.Retention.For = func(topic string) evict.Rule {
			calls.Add(1)
			return keepAll().For(topic)
		}
		w.open()
		w.after(10 * time.Second)
		before, requests := calls.Load(), w.requests()
		w.after(time.Hour)
		synctest.Wait()
		if heartbeats := int(time.Hour / ownership.HeartbeatInterval); calls.Load() != before || w.requests()-requests > 4*heartbeats {
			t.Errorf("%d checks of a partition and %d requests while nothing changed", calls.Load()-before, w.requests()-requests)
		}
	})
}

func (w *world) requests() int {
	n := 0
	for _, op := range []string{"put", "get", "head", "delete", "list"} {
		n += w.store.Count(op)
	}
	return n
}

// A segment of which only the index is left is reported as a hole.
func TestHolesAreReported(t *testing.T) {
	bubble(t, func(w *world) {
		starts := w.fill("t-0", 3)
		w.do(os.Remove(filepath.Join(w.path, logName("t-0", starts[1]))))
		w.open()
		if got := w.b.Status().Quarantined; got != 1 {
			t.Errorf("the status counts %d", got)
		}
		w.write(logName("t-0", starts[1]), nil)
		if got := w.b.Status().Quarantined; got != 0 {
			t.Errorf("the segment is back, the status counts %d", got)
		}
	})
}

// A mount that is not the owner repeats the check. Uploads begin as soon as the store shows the
// owner object that was missing at startup.
func TestOwnershipIsRechecked(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 2)
		w.open()
		w.after(time.Second)
		w.want("a-0", "uul")
		w.halt()
		w.do(w.v.Close())
		w.openVolume()
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if strings.HasSuffix(key, "/owner") {
				return objstore.ErrNotFound
			}
			return nil
		})
		w.run()
		w.after(10 * time.Minute)
		w.seal("a-0", 20)
		if s := w.b.Status(); !s.Disowned {
			t.Errorf("the owner object is missing, the status says %q", s.OwnerWhy)
		}
		w.want("a-0", "uull")
		w.store.SetHook(nil)
		w.after(loop.DisownedMax + 5*time.Second)
		w.want("a-0", "uuul")
		if s := w.b.Status(); !s.Owner {
			t.Errorf("the owner object is there, the status says %q", s.OwnerWhy)
		}
	})
}

//go:build system

package upload

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload/housekeep"
)

const day = 24 * time.Hour

// enableHousekeeping configures a daily comparison with the store.
func (w *world) enableHousekeeping() {
	w.opt.Housekeeping = housekeep.Options{
		Store: bucket.Plain(w.store), Prefix: "p", Interval: 5 * time.Minute, Requests: 100, SweepInterval: day, MinAge: day, VerifyInterval: day,
	}
}

// passes returns the number of housekeeping passes so far.
func (w *world) passes() int { return strings.Count(w.logs.String(), "msg=housekeeping ") }

// orphan puts an unreferenced upload into the store, next to the partition's other objects.
func (w *world) orphan(dir string) string {
	w.t.Helper()
	rec := w.partition(dir).Segments()[0].Record
	reg := w.v.Sweeper.View().Registry()[rec.Incarnation]
	key := reg.Key(marker.Marker{Start: 5, UploadID: marker.NewUploadID()}, ".log")
	w.do(storetest.ErrOf(w.store.Put(w.t.Context(), key, objstore.BytesBody([]byte("late")), objstore.PutOptions{})))
	return key
}

// An orphan is deleted when it is old enough and its grace period has ended. A lost object is
// uploaded again, and the cost of a listing is logged.
func TestHousekeeping(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		w.fill("t-0", 3)
		w.open()
		w.after(time.Minute)
		w.want("t-0", "uuul")
		orphan := w.orphan("t-0")
		lost := w.partition("t-0").Segments()[1].Record
		w.do(w.store.Delete(t.Context(), w.v.Sweeper.View().Registry()[lost.Incarnation].Key(lost, ".log")))
		w.after(10 * time.Minute)
		if _, there := w.store.Bytes(orphan); !there || w.passes() != 1 {
			t.Fatalf("a young orphan is gone: %v, %d passes", !there, w.passes())
		}
		if now := w.partition("t-0").Segments()[1]; now.State.String() != "uploaded" || now.Record.UploadID == lost.UploadID {
			t.Errorf("the lost segment is %v", now.State)
		}
		w.after(day + 2*time.Hour)
		if _, there := w.store.Bytes(orphan); there || w.passes() != 2 || len(w.v.Deletions.Pending()) > 0 {
			t.Errorf("the orphan is there: %v, after %d passes; %v", there, w.passes(), w.v.Deletions.Pending())
		}
		if !strings.Contains(w.logs.String(), "orphans=1") || !strings.Contains(w.logs.String(), "uploaded_again=1") {
			t.Error(w.logs.String())
		}
		w.want("t-0", "uuul")
	})
}

// A daemon that is restarted every hour still compares the store once a day.
func TestHousekeepingAcrossRestarts(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		w.fill("t-0", 3)
		w.open()
		for range 3 * 24 {
			w.after(time.Hour)
			w.close()
			w.open()
		}
		if n := w.passes(); n != 3 {
			t.Errorf("%d passes in 3 days", n)
		}
	})
}

// Housekeeping is postponed while the mount is busy, but not indefinitely.
func TestHousekeepingWaitsForQuiet(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		began, rate := time.Now(), 100.0
		w.opt.Housekeeping.IdleTimeout, w.opt.Housekeeping.IdleRate = 10*time.Second, 10
		w.opt.Housekeeping.Answered = func() int64 { return int64(time.Since(began).Seconds() * rate) }
		w.fill("t-0", 3)
		w.open()
		w.after(23 * time.Hour)
		if w.passes() != 0 {
			t.Error("a pass while the mount was busy")
		}
		w.after(2 * time.Hour)
		if w.passes() != 1 {
			t.Errorf("%d passes after a busy day", w.passes())
		}
	})
}

// A pass that has waited for a busy mount begins soon after the mount becomes idle.
func TestHousekeepingWhenQuiet(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		began := time.Now()
		w.opt.Housekeeping.IdleTimeout, w.opt.Housekeeping.IdleRate = 10*time.Second, 10
		w.opt.Housekeeping.Answered = func() int64 { // 100 a second for an hour, then 5
			return int64(5*time.Since(began).Seconds() + 95*min(time.Since(began), time.Hour).Seconds())
		}
		w.fill("t-0", 3)
		w.open()
		w.after(time.Hour)
		busy := w.passes()
		w.after(30 * time.Second)
		if busy != 0 || w.passes() != 1 {
			t.Errorf("%d passes while it was busy, %d soon after", busy, w.passes())
		}
	})
}

// The log says how many requests a pass took.
func TestHousekeepingCost(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		requests := func() int {
			return w.store.Count("list") + w.store.Count("head") + w.store.Count("get") + w.store.Count("put") + w.store.Count("delete")
		}
		w.fill("t-0", 3)
		w.open()
		w.after(4 * time.Minute)
		before := requests()
		w.after(2 * time.Minute)
		if want := fmt.Sprintf("msg=housekeeping requests=%d ", requests()-before); !strings.Contains(w.logs.String(), want) {
			t.Errorf("want %q in\n%s", want, w.logs.String())
		}
	})
}

// A clock that was a day ahead has left times in the future. They must not postpone housekeeping.
func TestHousekeepingClockSetBack(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		w.fill("t-0", 3)
		w.openVolume()
		ahead := time.Now().Add(day)
		w.do(w.v.Disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.Swept, h.Verified = ahead, ahead }))
		w.run()
		w.after(10 * time.Minute)
		if w.passes() != 1 {
			t.Errorf("%d passes", w.passes())
		}
	})
}

// A bucket that rejects deletions keeps its orphans, but blocks no other work. The orphans are
// deleted when it accepts deletions again.
func TestHousekeepingRefused(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		var refuses atomic.Bool
		refuses.Store(true)
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if refuses.Load() && op == "delete" && strings.HasSuffix(key, ".log") {
				return objstore.ErrAuth
			}
			return nil
		})
		w.fill("t-0", 3)
		w.open()
		w.after(time.Minute)
		orphan := w.orphan("t-0")
		w.after(3 * day)
		if _, there := w.store.Bytes(orphan); !there || w.passes() < 3 {
			t.Errorf("after a refusal: there %v, %d passes", there, w.passes())
		}
		refuses.Store(false)
		w.after(2 * time.Hour)
		if _, there := w.store.Bytes(orphan); there {
			t.Error("the orphan stays")
		}
	})
}

// If the store is unreachable or its listing fails, housekeeping retries after the interval, and
// draws no conclusions from the missing results.
func TestHousekeepingFails(t *testing.T) {
	bubble(t, func(w *world) {
		w.enableHousekeeping()
		var fails atomic.Bool
		fails.Store(true)
		w.store.SetHook(func(_ context.Context, op, _ string) error {
			if fails.Load() && op == "list" {
				return objstore.ErrTransient
			}
			return nil
		})
		w.fill("t-0", 3)
		w.open()
		w.after(time.Hour)
		if w.passes() != 0 || !strings.Contains(w.logs.String(), "housekeeping failed") {
			t.Errorf("%d passes; %s", w.passes(), w.logs.String())
		}
		if active := alert.Active(w.opt.Log); len(active) != 1 || active[0].Condition != "housekeeping" {
			t.Errorf("the alerts are %+v", active)
		}
		fails.Store(false)
		w.after(10 * time.Minute)
		if active := alert.Active(w.opt.Log); len(active) > 0 {
			t.Errorf("the alerts after a successful pass are %+v", active)
		}
		if h := w.b.Housekeeper.Result(); w.passes() != 1 || h.Missing != 0 || h.Swept.IsZero() {
			t.Errorf("%d passes, %+v", w.passes(), h)
		}
	})
}

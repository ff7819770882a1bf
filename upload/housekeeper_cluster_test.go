//go:build system

package upload

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"github.com/tierfs/tierfs/marker"
)

// The partitions that a volume lacks are listed once per group and interval. An orphan among them is
// deleted although the other volumes have stopped.
func TestSweepOncePerGroup(t *testing.T) {
	bubble(t, func(w *world) {
		const volumes, pages, interval = 4, 10, 20 * time.Minute
		w.enableHousekeeping()
		w.opt.Housekeeping.SweepInterval, w.opt.Housekeeping.VerifyInterval, w.opt.Housekeeping.MinAge = interval, interval, time.Minute
		all := peers(w, volumes, func(w *world) { w.fill("a-0", 1) })
		for _, p := range all {
			p.open()
			defer p.close()
		}
		w.after(interval)

		folder := bucket.FolderOf("p/_shared/c/other-0", 0, marker.Digest{1})
		put := func(key string) {
			w.do(storetest.ErrOf(w.store.Put(t.Context(), key, objstore.BytesBody(nil), objstore.PutOptions{})))
		}
		for i := range pages*objstore.PageSize - 100 {
			put(folder.Upload(marker.UploadID(i + 1)).Ref(1))
		}
		var lists atomic.Int64
		w.store.SetHook(func(_ context.Context, op, key string) error {
			if op == "list" && key == "p/_shared/c/" {
				lists.Add(1)
			}
			return nil
		})
		w.after(volumes * interval)
		if got, want := lists.Load(), int64(volumes*(pages+volumes-1)); got != want {
			t.Errorf("%d LISTs in %d intervals, want %d", got, volumes, want)
		}

		for _, p := range all[1:] {
			p.close()
		}
		orphan := bucket.FolderOf("p/_shared/c/removed-0", 0, marker.Digest{1}).Upload(1).Log()
		put(orphan)
		w.after((volumes + 2) * interval)
		if _, exists := w.store.Bytes(orphan); exists {
			t.Errorf("the orphan remains:\n%s", w.logs.String())
		}
	})
}

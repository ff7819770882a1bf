//go:build system

package upload

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/evict"
)

func TestUploadsGoFirstOnANearlyFullDisk(t *testing.T) {
	bubble(t, func(w *world) {
		var used atomic.Int64
		w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 90, 80
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: used.Load() << 30, Total: 100 << 30}, nil }
		w.open()
		for _, percent := range []int64{85, 91, 89} {
			used.Store(percent)
			w.after(evict.CheckInterval + time.Second)
			if got := w.b.volume.Pacer.Urgent(); got != (percent > 90) {
				t.Errorf("urgent at %d %%: %v", percent, got)
			}
		}
	})
}

// Only as many segments are verified as stay cached until their PUT, unless not even one does.
func TestUploadsFitIntoMemory(t *testing.T) {
	for halves, want := range map[int64]int{1: 4, 5: 2, 100: 4} {
		bubble(t, func(w *world) {
			w.opt.Concurrency = 4
			w.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "put" && strings.HasSuffix(key, ".log") {
					time.Sleep(20 * time.Second)
				}
				return nil
			})
			var pageCache atomic.Int64
			w.opt.PageCache = pageCache.Load
			w.fill("a-0", 8)
			w.open()
			w.after(time.Second)

			use, err := w.b.volume.Table.Partitions()[0].Segments()[0].File.Usage()
			w.do(err)
			pageCache.Store(use.Size * halves) // uploads may use half of it
			w.after(30 * time.Second)          // the first four have ended

			sample, _ := w.b.Flow()
			if got := w.b.uploader.active(); got != want || (sample.Limit == status.LimitMemory) != (want < 4) {
				t.Errorf("with memory for %d halves, %d uploads run, limited by %q", halves, got, sample.Limit)
			}
		})
	}
}

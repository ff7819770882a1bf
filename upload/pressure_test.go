//go:build system

package upload

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/upload/evict"
)

// Above the disk's high mark, segments are evicted down to the low mark and no further.
func TestPressure(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 4)
		w.fill("b-0", 4)
		w.checkpoint(everything)
		w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 90, 80
		var extra atomic.Int64
		w.opt.Disk = func() (evict.Disk, error) {
			s := w.b.Status()
			return evict.Disk{Used: s.Bytes["local"] + extra.Load(), Total: 100 * 4096}, nil
		}
		w.open()
		w.after(10 * time.Second)
		w.want("a-0", "uuuul")
		w.want("b-0", "uuuul")
		local := w.b.Status().Bytes["local"]
		extra.Store(90*4096 - local) // exactly at the mark
		w.after(10 * time.Second)
		w.want("a-0", "uuuul")
		extra.Add(4096)
		w.after(time.Minute)
		// 11 blocks must go: a segment frees 2 of its 3, and the oldest are the first
		// three of each.
		w.want("a-0", "rrrul")
		w.want("b-0", "rrrul")
		w.after(time.Hour)
		w.want("a-0", "rrrul")
	})
}

// A disk above its high mark makes the uploads urgent that eviction waits for.
func TestPressureMakesUploadsUrgent(t *testing.T) {
	bubble(t, func(w *world) {
		w.opt.Concurrency = 1
		for _, p := range []string{"a-0", "b-0", "c-0"} {
			w.fill(p, 2)
		}
		w.checkpoint(everything)
		w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 90, 80
		w.opt.Disk = func() (evict.Disk, error) { return evict.Disk{Used: 95 << 30, Total: 100 << 30}, nil }
		g := w.blockPuts()
		w.open()
		w.after(evict.CheckInterval + time.Second)
		w.b.uploader.mu.Lock()
		for p, l := range w.b.uploader.queues {
			if !l.urgentUntil.After(time.Now()) {
				t.Errorf("%s is not at the head", p.Path())
			}
		}
		w.b.uploader.mu.Unlock()
		close(g.release)
		w.after(15 * time.Second)
		for _, p := range []string{"a-0", "b-0", "c-0"} {
			w.want(p, "rrl")
		}
	})
}

// A full disk evicts the oldest segment of all partitions first, but within a partition
// only in order.
func TestPressureTakesTheOldest(t *testing.T) {
	bubble(t, func(w *world) {
		// These are the hours since the last record of each segment. The first segment of b blocks
		// its older successor.
		ages := map[string][]int{"a-0": {9, 7, 3}, "b-0": {6, 8}, "c-0": {5, 4}}
		for dir, hours := range ages {
			w.do(os.Mkdir(filepath.Join(w.path, dir), 0o755))
			for i, h := range hours {
				at := time.Now().Add(-time.Duration(h) * time.Hour)
				w.write(logName(dir, uint64(i)), segmenttest.KafkaBatch(uint64(i), at, [][]byte{make([]byte, 10000)}))
			}
			w.write(logName(dir, uint64(len(hours))), nil)
		}
		w.checkpoint(everything)
		w.opt.Retention.DiskHigh, w.opt.Retention.DiskLow = 50, 50
		var excess atomic.Int64
		w.opt.Disk = func() (evict.Disk, error) { // each eviction removes one byte of the excess
			evicted, err := filepath.Glob(filepath.Join(w.path, "*", "*.remote"))
			return evict.Disk{Used: 5000 + excess.Load() - int64(len(evicted)), Total: 10000}, err
		}
		w.open()
		w.after(evict.CheckInterval)
		for _, want := range []map[string]string{
			{"a-0": "ruul", "b-0": "uul", "c-0": "uul"},
			{"a-0": "rrul", "b-0": "uul", "c-0": "uul"},
			{"a-0": "rrul", "b-0": "rul", "c-0": "uul"},
			{"a-0": "rrul", "b-0": "rrl", "c-0": "uul"},
			{"a-0": "rrul", "b-0": "rrl", "c-0": "rul"},
		} {
			excess.Add(1)
			w.after(evict.CheckInterval)
			for dir, states := range want {
				w.want(dir, states)
			}
		}
	})
}

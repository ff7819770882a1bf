//go:build system

package upload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
)

// fillLarge is like fill for segments of 2.5 MB, and returns their size.
func (w *world) fillLarge(dir string, sealed int) (size int64) {
	w.do(os.Mkdir(filepath.Join(w.path, dir), 0o755))
	next := uint64(0)
	for range sealed {
		log, _, end := segmenttest.Kafka(next, 250, 5, 2000)
		w.write(logName(dir, next), log)
		next, size = end, int64(len(log))
	}
	w.write(logName(dir, next), nil)
	return size
}

// Behind a thin link, no byte is sent twice, the first segment has the link to itself, and the status
// names the link. That is also true if all segments are urgent.
func TestThinLink(t *testing.T) {
	const segments, rate = 32, 2 << 20
	for partitions, urgent := range map[int]bool{1: false, 8: true, 16: false} {
		bubble(t, func(w *world) {
			var size int64
			for i := range partitions {
				size = w.fillLarge(fmt.Sprint("a-", i), segments/partitions)
			}
			n := &network{total: rate}
			w.opt.Store = bucket.Plain(objstore.Decorate(networkStore{w.store, n}, objstore.Options{Retry: objstore.RetryOptions{Patience: StoreRetryTimeout}}))
			w.opt.SegmentTimeout = time.Second
			registry := prometheus.NewRegistry()
			w.opt.Metrics = metrics.New(registry).Upload

			began := time.Now()
			needed := timeFor(segments*size, rate)
			w.open()
			for range segments / 2 {
				w.after(0)
				for i := 0; urgent && i < partitions; i++ {
					w.b.uploader.MakeUrgent(w.partition(fmt.Sprint("a-", i)))
				}
				w.after(needed / segments)
			}
			if s, _ := w.b.Flow(); s.Limit != status.LimitLink {
				t.Errorf("%d partitions: the limit is %q", partitions, s.Limit)
			}
			w.after(needed/2 + needed/20)
			w.halt()

			if len(n.finished) != segments || n.sent != segments*size {
				t.Fatalf("%d partitions: %d bytes were sent to store %d segments of %d", partitions, n.sent, len(n.finished), size)
			}
			if first, alone := n.finished[0].Sub(began), timeFor(size, rate); first > alone*11/10 {
				t.Errorf("%d partitions: the first segment took %v instead of %v", partitions, first, alone)
			}

			families, err := registry.Gather()
			w.do(err)
			var seconds float64
			for _, f := range families {
				if f.GetName() == "tierfs_upload_seconds" {
					seconds = f.GetMetric()[0].GetHistogram().GetSampleSum()
				}
			}
			if seconds < needed.Seconds() || seconds > 2*needed.Seconds() {
				t.Errorf("%d partitions: the uploads count %.0f s for %v on the link", partitions, seconds, needed)
			}
		})
	}
}

// Behind a known bottleneck, a small segment and an urgent one begin without waiting for a large one.
func TestSmallAndUrgentUploadsPassTheBacklog(t *testing.T) {
	bubble(t, func(w *world) {
		for i := range 8 {
			w.fillLarge(fmt.Sprint("a-", i), 1)
		}
		w.fillLarge("urgent-0", 1)
		w.fill("x-0", 1)
		w.store.SetHook(func(ctx context.Context, op, key string) error {
			if op == "put" && strings.HasSuffix(key, ".log") && strings.Contains(key, "/a-") {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		w.opt.Concurrency = 3
		w.open()
		w.after(time.Second)
		w.want("x-0", "ll")

		w.b.uploader.link.setSlots(1, status.LimitLink)
		w.b.Tune(Tuning{Concurrency: 16, DiskHigh: w.opt.Retention.DiskHigh, DiskLow: w.opt.Retention.DiskLow})
		w.after(time.Second)
		w.want("x-0", "ul")
		w.want("urgent-0", "ll")
		if n := w.b.uploader.active(); n != 3 {
			t.Errorf("%d uploads run", n)
		}

		w.b.uploader.MakeUrgent(w.partition("urgent-0"))
		w.after(time.Second)
		w.want("urgent-0", "ul")
	})
}

// An upload outlasts every timeout if upload.bandwidth is what slows it down.
func TestLowBandwidthIsNoStall(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 16)
		w.opt.Store = bucket.Plain(objstore.Decorate(w.puts, objstore.Options{}))
		w.opt.Bandwidth, w.opt.SegmentTimeout = 100, time.Second
		w.open()
		w.after(timeFor(20*segmentSize, w.opt.Bandwidth))
		w.want("a-0", strings.Repeat("u", 16)+"l")
		if n := len(w.puts.logs()); n != 16 {
			t.Errorf("%d PUTs", n)
		}
	})
}

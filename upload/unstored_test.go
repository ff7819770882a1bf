//go:build system

package upload

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// The age of data that is not in the store is the age of the oldest such segment, whether that
// segment is sealed or still active.
func TestUnstored(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("orders-0", 2)
		w.fill("quiet-0", 0)
		log, _, _ := segmenttest.Kafka(0, 2, perSegment/2, 1000)
		w.write(logName("quiet-0", 0), log)
		written := func(name string, ago time.Duration) time.Time {
			at := time.Now().Add(-ago).Truncate(time.Second)
			w.do(os.Chtimes(filepath.Join(w.path, name), at, at))
			return at
		}
		sealed := written(logName("orders-0", 0), 72*time.Hour)
		written(logName("orders-0", perSegment), 24*time.Hour)
		active := written(logName("quiet-0", 0), 48*time.Hour)
		w.openVolume()
		w.opt.Volume = w.v
		if got, want := unstoredOf(New(complete(w.opt))), (reportedSegment{sealed, "orders-0", false}); got != want {
			t.Errorf("before the uploads: got %+v, want %+v", got, want)
		}
		w.run()
		w.after(time.Minute)
		w.want("orders-0", "uul")
		if got, want := unstoredOf(w.b), (reportedSegment{active, "quiet-0", true}); got != want {
			t.Errorf("after the uploads: got %+v, want %+v", got, want)
		}
	})
}

// reportedSegment is a segment as the status describes it.
type reportedSegment struct {
	since     time.Time
	partition string
	active    bool
}

// unstoredOf returns the oldest segment that the status reports as not uploaded.
func unstoredOf(b *Background) reportedSegment {
	s := b.Status()
	age := time.Duration(s.UnstoredOldestSeconds * float64(time.Second))
	return reportedSegment{time.Now().Add(-age).Round(time.Second), s.UnstoredOldest, s.UnstoredOldestActive}
}

//go:build system

package upload

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/status"
)

func TestUploadAwaitsHighWatermark(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("t-0", 4)
		w.fill("unlisted-0", 1)
		w.checkpoint(map[string]uint64{"t-0": 2*perSegment - 1})
		w.open()
		w.after(time.Hour)
		w.want("t-0", "ullll")
		w.want("unlisted-0", "ll")

		s := w.b.Status()
		if w.notEvictable(layout.HighWatermark) != 4 || s.UploadLagBytes != 4*segmentSize || s.UploadsQueued != 0 || s.UploadStalled {
			t.Errorf("the status is %+v", s)
		}
		if sealed, _ := w.b.uploader.UnuploadedBytes(); sealed != 0 {
			t.Errorf("%d bytes count as a backlog", sealed)
		}

		w.checkpoint(map[string]uint64{"t-0": 2 * perSegment})
		w.after(watermarkInterval)
		w.want("t-0", "uulll")
		w.checkpoint(map[string]uint64{"t-0": 4 * perSegment, "unlisted-0": perSegment})
		w.after(watermarkInterval)
		w.want("unlisted-0", "ul")
		w.want("t-0", "uuuul")
		if left := w.b.uploader.uncommitted; len(left) > 0 {
			t.Errorf("the checkpoint is still polled for %v", left)
		}
	})
}

func TestLostCheckpointCommitsNothing(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("t-0", 2)
		w.checkpoint(map[string]uint64{"t-0": perSegment})
		w.open()
		w.after(time.Minute)

		w.do(os.Remove(filepath.Join(w.path, bucket.WatermarkFile)))
		w.b.uploader.retuned.Wake()
		w.after(time.Minute)
		w.want("t-0", "ull")
	})
}

func TestUnreadableCheckpointCommitsNothing(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("t-0", 1)
		w.write(bucket.WatermarkFile, []byte("0\n2\nt 0 100\n"))
		w.open()
		w.after(time.Minute)
		w.want("t-0", "ll")
		if got := w.notEvictable(status.ReasonBounds); got != 1 {
			t.Errorf("the reasons are %v", got)
		}

		w.commit(map[string]uint64{"t-0": 1000})
		w.after(watermarkInterval)
		w.want("t-0", "ul")
	})
}

// A daemon that starts after a topic was recreated finds the deleted topic's entry in the checkpoint.
func TestCheckpointOfEarlierTopicCommitsNothing(t *testing.T) {
	bubble(t, func(w *world) {
		written := func(name string, ago time.Duration) {
			w.do(os.Chtimes(filepath.Join(w.path, name), time.Time{}, time.Now().Add(-ago)))
		}
		w.fill("t-0", 2)
		w.checkpoint(map[string]uint64{"t-0": 1000})
		written(bucket.WatermarkFile, 2*time.Second)
		w.write("t-0/"+bucket.TopicFile, []byte("version: 0\ntopic_id: dG9waWMtdG9waWMtdG9waQ"))
		written("t-0/"+bucket.TopicFile, time.Second)
		w.open()
		w.after(time.Hour)
		w.want("t-0", "lll")

		written(bucket.WatermarkFile, 0) // the same content is now about the new topic
		w.after(watermarkInterval)
		w.want("t-0", "uul")
	})
}

// EvictNow waits for the next checkpoint, but not for a replica that is down.
func TestEvictNowAwaitsHighWatermark(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("t-0", 3)
		w.checkpoint(map[string]uint64{"t-0": perSegment})
		w.open()
		w.after(time.Minute)
		time.AfterFunc(5*time.Second, func() { w.checkpoint(map[string]uint64{"t-0": 2 * perSegment}) })

		result, err := w.b.Evictor.EvictNow(w.t.Context(), nil, true, nil)
		w.do(err)
		w.want("t-0", "rrll")
		planned, err := w.b.Evictor.PlanEviction(w.t.Context(), nil, true)
		w.do(err)
		if got := stayed(result); got[layout.HighWatermark] != 1 || !reflect.DeepEqual(got, stayed(planned)) {
			t.Errorf("these segments stay: %v; the plan has %v", got, stayed(planned))
		}
	})
}

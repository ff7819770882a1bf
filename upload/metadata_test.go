//go:build system

package upload

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
)

// An object's metadata is sufficient to rebuild the segment's marker and the partition state that
// Kafka needs, and fits into the size limit of S3.
func TestMetadata(t *testing.T) {
	bubble(t, func(w *world) {
		w.fill("a-0", 1)
		epochs, want := "", "0:0"
		for i := range 60 { // many elections in one segment
			epochs += fmt.Sprintf("%d 0\n", i)
			want = fmt.Sprintf("%d:0", i)
		}
		w.write("a-0/partition.metadata", []byte("version: 0\ntopic_id: "+strings.Repeat("x", 22)))
		w.write("a-0/leader-epoch-checkpoint", []byte("0\n60\n"+epochs))
		w.open()
		w.after(time.Second)
		rec, _ := w.partition("a-0").Segments()[0].File.Record()
		for key, o := range w.puts.opts {
			if !strings.HasSuffix(key, bucket.LogSuffix) {
				continue
			}
			if got, err := remote.MarkerOf(o.Metadata); err != nil || got != rec {
				t.Errorf("%+v, %v, want %+v", got, err, rec)
			}
			size := len(layout.LeaderEpochKey) + 1000 + len("crc64nvme") + 16
			for k, v := range maps.All(o.Metadata) {
				size += len(k) + len(v)
			}
			if o.Metadata[layout.LeaderEpochKey] != want || len(o.Metadata[layout.TopicIDKey]) != 22 || o.Metadata["encoding"] != "0" || size > 2048 {
				t.Errorf("with the longest epochs %d bytes: %v", size, o.Metadata)
			}
		}
	})
}

package catalog

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// The replica with the offsets 0 to 29 has moved from v to w, where retention has removed 0 to 19.
func TestContinuedAfterRetention(t *testing.T) {
	for name, tc := range map[string]struct {
		uploads      []uint64 // of w
		needsHistory bool
		want         uint64
	}{
		"the history has the removed records": {[]uint64{0, 10, 20, 30}, true, 30},
		"the history lacks the first segment": {[]uint64{10, 20, 30}, true, 0},
		"the history has only that segment":   {[]uint64{0, 10}, true, 10},
		"the topic keeps no history":          {[]uint64{20, 30}, false, 30},
	} {
		t.Run(name, func(t *testing.T) {
			b := catalogtest.New(t)
			old := b.Replica("v", 1, running).Log("t-0").Upload(0, 10, 20, 30)
			files := map[string][]byte{
				bucket.TopicFile:       []byte("topic_id: " + catalogtest.TopicID),
				bucket.LeaderEpochFile: kafka.FormatEpochs(kafka.Epochs{{Epoch: 0, Start: 0}}),
			}
			final := &bucket.FinalManifest{
				Removed:  time.Now().Add(-time.Hour),
				Manifest: bucket.Manifest{Path: "t-0", Files: files, Records: old.Markers, Next: 30},
			}
			w := b.Replica("w", 2, running)
			w.Log("t-0", epoch{0, 0}, epoch{1, 30}).Upload(tc.uploads...).Remove(20, 0)
			w.PutManifests()
			c, err := Open(t.Context(), Options{Store: bucket.Plain(b), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix})
			if err != nil {
				t.Fatal(err)
			}
			moved, uploaded, err := c.Continued(t.Context(), c.Volume("v"), final, tc.needsHistory)
			if err != nil || !moved || uploaded != tc.want {
				t.Errorf("moved: %v, uploaded below %d, want %d: %v", moved, uploaded, tc.want, err)
			}
		})
	}
}

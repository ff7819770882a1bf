package catalog

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/marker"
)

// A restore uses the private uploads of a volume whose manifest does not list the partition.
func TestUnlistedReplicas(t *testing.T) {
	for name, tc := range map[string]struct {
		own   []uint64 // the base offsets of the restored volume's uploads
		moved bool
		want  string
	}{
		"a new replica fills a gap":                  {[]uint64{0, 20}, false, "start 0: 0-9 10-19<w 20-29"},
		"a replica that has moved fills a gap":       {[]uint64{0, 20}, true, "start 0: 0-9 10-19<w 20-29"},
		"a replica that has moved continues the log": {[]uint64{0}, true, "start 0: 0-9 10-19<w"},
	} {
		t.Run(name, func(t *testing.T) {
			g := newBackedUp(t)
			own := g.v.Log("t-0")
			for _, base := range tc.own {
				own.Upload(base, base+10)
			}
			g.v.PutManifests()
			g.w.PutManifests()
			g.w.Private = true
			g.w.Log("t-0").Upload(0, 10, 20)
			if tc.moved {
				files := map[string][]byte{bucket.TopicFile: []byte("version: 0\ntopic_id: " + catalogtest.TopicID)}
				final, err := bucket.EncodeManifest(bucket.FinalManifest{Removed: time.Now(), Manifest: bucket.Manifest{Path: "t-0", Files: files}})
				g.must(err)
				g.b.Object(bucket.FinalManifestKey(catalogtest.Prefix, "w", marker.NewIncarnation()), final, nil)
			}
			if got := summarize(g.log()); got != tc.want {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}

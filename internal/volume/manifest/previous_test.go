package manifest

import (
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
)

// An offset file that the server is just rewriting keeps its previous content in the manifest.
func TestTruncatedOffsetFile(t *testing.T) {
	previous := &bucket.VolumeManifest{}
	for _, one := range [][2]string{{"5", "5"}, {"", "5"}, {"", "5"}, {"9", "9"}} {
		files := map[string][]byte{"offsets/groups/1": []byte(one[0])}
		manifest := &bucket.VolumeManifest{Layout: layout.Iggy, Logs: map[string]bucket.LogState{"p": {Files: files}}}
		carryOver(manifest, previous)
		previous = manifest
		if got := string(manifest.Logs["p"].Files["offsets/groups/1"]); got != one[1] {
			t.Errorf("the file has %q and the manifest %q, want %q", one[0], got, one[1])
		}
	}
}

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

// A restored partition has no superblock, and still has one replica unless its topic was recreated.
func TestOneReplicaAfterARestore(t *testing.T) {
	describe := func(revision string, oneReplica bool) *bucket.VolumeManifest {
		return &bucket.VolumeManifest{
			Logs:    map[string]bucket.LogState{"p": {OneReplica: oneReplica}},
			Unknown: map[string]bucket.UnknownFiles{"p": {"created.revision": {Content: []byte(revision)}}},
		}
	}
	for revision, want := range map[string]bool{"same": true, "later": false} {
		manifest := describe(revision, false)
		carryOver(manifest, describe("same", true))
		if manifest.Logs["p"].OneReplica != want {
			t.Errorf("with the %s revision: got %v", revision, !want)
		}
	}
}

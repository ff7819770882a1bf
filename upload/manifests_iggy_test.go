package upload

import (
	"testing"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/layout"
)

func iggyManifest(offset, journal string) *storefmt.VolumeManifest {
	return &storefmt.VolumeManifest{
		Layout: layout.Iggy, Files: map[string][]byte{"metadata/journal.wal": []byte(journal)},
		Logs: map[string]storefmt.LogState{"p": {Files: map[string][]byte{"offsets/groups/1": []byte(offset)}}},
	}
}

// An offset file that the server is just rewriting keeps its previous content in the manifest.
func TestTruncatedOffsetFile(t *testing.T) {
	var m Manifests
	for _, one := range [][2]string{{"5", "5"}, {"", "5"}, {"", "5"}, {"9", "9"}} {
		manifest := iggyManifest(one[0], "")
		m.carryOver(manifest)
		if got := string(manifest.Logs["p"].Files["offsets/groups/1"]); got != one[1] {
			t.Errorf("the file has %q and the manifest %q, want %q", one[0], got, one[1])
		}
	}
}

func TestIggyMetadataChangesSummary(t *testing.T) {
	if summaryOf(iggyManifest("5", "a")) == summaryOf(iggyManifest("5", "ab")) {
		t.Error("a change of the metadata alone would not reach the store")
	}
}

func TestUnknownFileChangesSummary(t *testing.T) {
	for _, kind := range []layout.Kind{layout.Kafka, layout.Iggy} {
		m := &storefmt.VolumeManifest{Layout: kind}
		before := summaryOf(m)
		m.Unknown = map[string]storefmt.UnknownFiles{".": {"new": {}}}
		if summaryOf(m) == before {
			t.Errorf("a new file of %s would not reach the store", kind)
		}
	}
}

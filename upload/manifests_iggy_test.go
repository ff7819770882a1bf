package upload

import (
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
)

func iggyManifest(offset, journal string) *bucket.VolumeManifest {
	return &bucket.VolumeManifest{
		Layout: layout.Iggy, Files: map[string][]byte{"metadata/journal.wal": []byte(journal)},
		Logs: map[string]bucket.LogState{"p": {Files: map[string][]byte{"offsets/groups/1": []byte(offset)}}},
	}
}

func TestIggyMetadataChangesSummary(t *testing.T) {
	if summaryOf(iggyManifest("5", "a")) == summaryOf(iggyManifest("5", "ab")) {
		t.Error("a change of the metadata alone would not reach the store")
	}
}

func TestUnknownFileChangesSummary(t *testing.T) {
	for _, kind := range []layout.Kind{layout.Kafka, layout.Iggy} {
		m := &bucket.VolumeManifest{Layout: kind}
		before := summaryOf(m)
		m.Unknown = map[string]bucket.UnknownFiles{".": {"new": {}}}
		if summaryOf(m) == before {
			t.Errorf("a new file of %s would not reach the store", kind)
		}
	}
}

package bucket

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/marker"
)

func TestFinalManifestKey(t *testing.T) {
	id := marker.NewIncarnation()
	key := FinalManifestKey("p", "v", id)
	if got, ok := ParseFinalManifestKey("p", "v", key); !ok || got != id {
		t.Errorf("%s has the id %s, %v", key, got, ok)
	}
	for _, other := range []string{key + ".bak", id.String(), FinalManifestKey("p", "w", id), ManifestKey("p", "v", id)} {
		if _, ok := ParseFinalManifestKey("p", "v", other); ok {
			t.Errorf("%s is taken for a final manifest", other)
		}
	}
}

func FuzzDecodeFinalManifest(f *testing.F) {
	b, err := EncodeManifest(FinalManifest{Volume: "v", Removed: time.Unix(1, 0).UTC(), LogStart: 3, Manifest: sampleManifest()})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeManifest[FinalManifest](b)
		if err != nil {
			return
		}
		if b, err = EncodeManifest(m); err != nil {
			t.Fatal(err)
		}
		again, err := DecodeManifest[FinalManifest](b)
		if err != nil || again.LogStart != m.LogStart || !again.Removed.Equal(m.Removed) ||
			(len(m.Manifest.Records) > 0 && !reflect.DeepEqual(again.Manifest.Records, m.Manifest.Records)) {
			t.Fatalf("%+v became %+v, %v", m, again, err)
		}
	})
}

// The tags are in stored keys. With another hash, a reader would miss the manifests of deleted topics.
func TestFinalManifestID(t *testing.T) {
	id := NewFinalManifestID("my-orders-12")
	if !strings.HasPrefix(id.String(), "66696e616c780ce81915") || id == NewFinalManifestID("my-orders-12") {
		t.Errorf("the id is %s", id)
	}
	if topic, partition, ok := TagsOf(id); !ok || topic != TopicTag("my-orders") || partition != PartitionTag("my-orders-12") {
		t.Errorf("the tags are %x and %x: %t", topic, partition, ok)
	}
	for length, want := range map[int]bool{maxKeyName - 1: true, maxKeyName: false} {
		if _, _, ok := TagsOf(NewFinalManifestID(strings.Repeat("t", length-2) + "-0")); ok != want {
			t.Errorf("a name of %d characters has a tag: %t", length, ok)
		}
	}
}

package bucket

import (
	"bytes"
	"compress/gzip"
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/marker"
)

func sampleManifest() Manifest {
	inc := marker.Incarnation{1}
	rec := func(start uint64) marker.Marker {
		return marker.Marker{Start: start, End: start + 9, Size: 100, IndexSize: 8, Incarnation: inc, UploadID: 7}
	}
	return Manifest{
		Written: time.Unix(1, 0).UTC(), Path: "orders-0", Layout: layout.Kafka, Incarnation: inc.String(),
		Registry: map[string]Registration{inc.String(): {Prefix: "p/v/orders-0/" + inc.String(), Path: "orders-0", Layout: layout.Kafka}},
		Records:  Markers{rec(0), rec(10)}, Empty: []uint64{20}, Next: 20,
		Files: map[string][]byte{"partition.metadata": []byte("version: 0\n")},
	}
}

// A manifest survives a round trip, and truncation or a changed byte is detected.
func TestManifest(t *testing.T) {
	want := sampleManifest()
	b, err := EncodeManifest(want)
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeManifest[Manifest](b)
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Fatalf("%v\n%s", err, diff)
	}
	for i := range b {
		if _, err := DecodeManifest[Manifest](b[:i]); !errors.Is(err, ErrManifest) {
			t.Fatalf("truncated to %d of %d bytes: %v", i, len(b), err)
		}
		if i >= 10 { // the first 10 bytes are the gzip header, which does not affect the content
			changed := bytes.Clone(b)
			changed[i] ^= 1
			if got, err := DecodeManifest[Manifest](changed); !errors.Is(err, ErrManifest) && !cmp.Equal(want, got) {
				t.Fatalf("byte %d changed: %v", i, err)
			}
		}
	}
}

// An unknown format version has its own error, and is not reported as corruption.
func TestLaterManifest(t *testing.T) {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(`{"version":3,"content":[]}`))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := DecodeManifest[VolumeManifest](b.Bytes()); !errors.Is(err, ErrNewerManifest) {
		t.Fatal(err)
	}
}

func FuzzDecodeManifest(f *testing.F) {
	b, err := EncodeManifest(sampleManifest())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeManifest[Manifest](b)
		if err != nil {
			return
		}
		again, err := EncodeManifest(m)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := DecodeManifest[Manifest](again); err != nil || !cmp.Equal(m, got) {
			t.Fatalf("%v: %+v, want %+v", err, got, m)
		}
	})
}

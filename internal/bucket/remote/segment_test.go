package remote

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

const incarnation = "101112131415161718191a1b1c1d1e1f"

// TestObjects: the keys of a marker's objects are those under which every version looks for them.
func TestObjects(t *testing.T) {
	inc, err := marker.ParseIncarnation(incarnation)
	if err != nil {
		t.Fatal(err)
	}
	id, err := marker.ParseUploadID("0123456789abcdef")
	if err != nil {
		t.Fatal(err)
	}
	r := bucket.Registration{Prefix: bucket.PartitionKey("p", "v", "t-0", inc)}
	rec := marker.Marker{Start: 42, Size: 100, IndexSize: 8, Incarnation: inc, UploadID: id, Flags: marker.FlagBlockChecksums}
	base := "p/v/t-0/" + incarnation + "/00000000000000000042-0123456789abcdef"
	sums := segment.BlockChecksumsSize(100)
	want := []Object{{base + ".log", ".log", 100, false}, {base + ".index", ".index", 8, false}, {base + ".sums", ".sums", sums, false}}
	if got := Of(r, rec).Objects(); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if i, s := Of(r, rec).index(), Of(r, rec).blockChecksums(); i != (part{base + ".index", 0, 8}) || s != (part{base + ".sums", 0, sums}) {
		t.Errorf("the index is at %v, the block checksums at %v", i, s)
	}
	rec.Flags |= marker.FlagSidecar
	sidecar := Object{base + ".side", ".side", 8 + sums + sidecarTrailer, true}
	if got := Of(r, rec).Objects(); !slices.Equal(got, []Object{want[0], sidecar}) || sidecar.Fits(sidecar.Size-1) || !sidecar.Fits(sidecar.Size+1) {
		t.Errorf("with one sidecar object: %v", got)
	}
	if i, s := Of(r, rec).index(), Of(r, rec).blockChecksums(); i != (part{base + ".side", 0, 8}) || s != (part{base + ".side", 8, sums}) {
		t.Errorf("the index is at %v, the block checksums at %v", i, s)
	}
	rec.IndexSize, rec.Flags = 0, 0
	if got := Of(r, rec).Objects(); !slices.Equal(got, want[:1]) {
		t.Errorf("the segment alone: %v", got)
	}
}

// TestSharedObjects: a shared marker names the upload of its bytes in the group's folder, whichever
// volume made it.
func TestSharedObjects(t *testing.T) {
	inc, err := marker.ParseIncarnation(incarnation)
	if err != nil {
		t.Fatal(err)
	}
	r := bucket.Registration{Prefix: bucket.PartitionKey("p", "v", "t-0", inc), Shared: bucket.SharedKey("q", "c", "t-0")}
	rec := marker.Marker{
		Start: 42, Size: 100, IndexSize: 8, Incarnation: inc, UploadID: 0xab, LogHash: marker.Digest{0: 0x12, 15: 0x34},
		Flags: marker.FlagSidecar | marker.FlagShared, RefID: 0xcd,
	}
	base := "q/_shared/c/t-0/00000000000000000042-12000000000000000000000000000034/00000000000000ab"
	want := []Object{{base + ".log", ".log", 100, false}, {base + ".side", ".side", 8 + sidecarTrailer, true}}
	if got := Of(r, rec).Objects(); !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	if got := backing.UploadFile(rec); got != incarnation+"-00000000000000000042-00000000000000cd" {
		t.Errorf("its intent is %s: two records of one upload would have the same", got)
	}
}

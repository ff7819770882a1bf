//go:build system

package restore

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// releasedBucket loads a bucket that commit 1cef9b6 wrote. Volume a has the offsets 0 to 119 of t-0
// in three shared segments, and b has adopted the last two. A clone of a has deleted the first
// segment, and has uploaded the offsets 120 to 159 in a higher leader epoch into the same group.
func releasedBucket(t *testing.T) *catalogtest.Bucket {
	f, err := os.Open("testdata/bucket-1cef9b6.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var objects []struct {
		Key      string
		Modified time.Time
		Metadata map[string]string
		Content  []byte
	}
	plain, err := gzip.NewReader(f)
	if err == nil {
		err = json.NewDecoder(plain).Decode(&objects)
	}
	if err != nil {
		t.Fatal(err)
	}
	b := catalogtest.New(t)
	for _, o := range objects {
		b.Object(o.Key, o.Content, o.Metadata)
		b.Touch(o.Key, o.Modified)
	}
	return b
}

// A released version did not mark a clone as such. Its records and its log start stay out of the
// original's log all the same, and a restored clone is marked from then on.
func TestReleasedBucket(t *testing.T) {
	for volume, want := range map[string][]uint64{"a": {0, 40, 80, 120}, "b": {0, 40, 80, 120}, "drill": {40, 80, 120, 160}} {
		b := releasedBucket(t)
		o := Options{Root: open(t, t.TempDir()), Store: bucket.Plain(b), Prefix: "p", SharePrefix: "p", Volume: volume, Explicit: true, TakeOver: true}
		mustRun(t, o)
		if got := starts(t, mounted(t, o.Root, b), "t-0"); !slices.Equal(got, want) {
			t.Errorf("%s: the segments begin at %v, want %v", volume, got, want)
		}
		if id, _, err := backing.IdentityOf(o.Root); err != nil || (id.CloneOf != "") != (volume == "drill") {
			t.Errorf("%s: the identity is %+v, %v", volume, id, err)
		}
	}
}

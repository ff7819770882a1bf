package bucket

import (
	"testing"

	"github.com/tierfs/tierfs/marker"
)

// ParseKey is the inverse of Key, and rejects all other objects of a volume.
func TestParseKey(t *testing.T) {
	inc := marker.NewIncarnation()
	rec := marker.Marker{Start: 42, UploadID: 7, Incarnation: inc}
	for _, path := range []string{"t-0", "streams/1/topics/2/partitions/3", "a.b-7.0123-future"} {
		r := Registration{Prefix: PartitionKey("a/b", "vol", path, inc)}
		for _, suffix := range []string{".log", ".index", ".sums"} {
			got, ok := ParseKey("a/b/vol", r.Key(rec, suffix))
			if want := (Stored{path, inc, 42, 7, suffix}); !ok || got != want {
				t.Errorf("ParseKey(%s) = %+v, %v", r.Key(rec, suffix), got, ok)
			}
			if got.RegistrationPrefix("a/b/vol") != r.Prefix {
				t.Errorf("the prefix is %s, want %s", got.RegistrationPrefix("a/b/vol"), r.Prefix)
			}
		}
	}
	for _, key := range []string{
		"a/b/vol/owner", "a/b/vol/.tierfs/alive-3", "a/b/vol/.tierfs/manifest-" + inc.String(), "a/b/vol2/t-0/" + inc.String() + "/00000000000000000042-0000000000000007.log",
		"a/b/vol/t-0/" + inc.String() + "/00000000000000000042.log", "a/b/vol/t-0/x/00000000000000000042-0000000000000007.log", "a/b/vol/" + inc.String() + "/00000000000000000042-0000000000000007.log",
	} {
		if got, ok := ParseKey("a/b/vol", key); ok {
			t.Errorf("ParseKey(%s) = %+v", key, got)
		}
	}
}

package location_test

import (
	"path"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// FuzzParseURL checks that an accepted URL names a store and a valid key prefix.
func FuzzParseURL(f *testing.F) {
	for _, s := range []string{"fs:/dir", "s3://bucket/prefix", "gs://b/p", "az://a/c/p", "s3://k:s@b/p"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		c, err := location.ParseURL(raw)
		if err != nil {
			return
		}
		named := map[string]bool{
			"s3": c.S3.Bucket != "", "gcs": c.GCS.Bucket != "", "azure": c.Azure.Account != "" && c.Azure.Container != "", "fs": path.IsAbs(c.FS.Path),
		}
		if !named[c.Backend] {
			t.Errorf("%q: %+v", raw, c)
		}
		if c.Prefix != "" && objstore.CheckKey(c.Prefix+"/k") != nil && objstore.CheckKey(c.Prefix) != nil {
			t.Errorf("%q: prefix %q", raw, c.Prefix)
		}
	})
}

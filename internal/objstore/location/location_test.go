package location_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// Each scheme's URL gives its settings; a malformed one is refused in one line that
// repeats no secret.
func TestParseURL(t *testing.T) {
	s3 := func(bucket, prefix string) location.Config {
		return location.Config{Backend: "s3", Prefix: prefix, S3: location.S3{Bucket: bucket}}
	}
	az := func(prefix string) location.Config {
		return location.Config{Backend: "azure", Prefix: prefix, Azure: location.Azure{Account: "account", Container: "cont"}}
	}
	for url, want := range map[string]location.Config{
		"fs:/var/store":         {Backend: "fs", FS: location.FS{Path: "/var/store"}},
		"fs:///var/store/":      {Backend: "fs", FS: location.FS{Path: "/var/store"}},
		"s3://bucket":           s3("bucket", ""),
		"s3://bucket/":          s3("bucket", ""),
		"s3://bucket/kafka-1":   s3("bucket", "kafka-1"),
		"s3://bucket/a/b/":      s3("bucket", "a/b"),
		"gs://bucket/p":         {Backend: "gcs", Prefix: "p", GCS: location.GCS{Bucket: "bucket"}},
		"az://account/cont/pre": az("pre"),
		"az://account/cont/p/q": az("p/q"),
		"az://account/cont/":    az(""),
	} {
		if got, err := location.ParseURL(url); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v; want %+v", url, got, err, want)
		}
	}
	for _, url := range []string{"", "/dir", "fs:", "fs:dir", "fs:./dir", "s3:bucket", "s3://", "s3:///prefix", "ftp://x/y",
		"s3://key:secret@bucket/p", "S3://key:secret@bucket", "s3//key:secret@bucket", "key:secret@s3://bucket", "fs:key:secret@dir",
		"s3://bucket/p?x=1", "s3://bucket:9000/p", "s3://bucket/../p", "s3://bucket/a//b", "s3://b#f",
		"az://account", "az://account/", "az:///container", "az://account/c/../p", "az://account/c/p?sig=secret", "az://me:secret@account/c"} {
		got, err := location.ParseURL(url)
		if err == nil {
			t.Errorf("%q: %+v", url, got)
			continue
		}
		if strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: a secret or two lines: %v", url, err)
		}
	}
}

package storeconn

import (
	"testing"

	"github.com/tierfs/tierfs/internal/config"
)

// The URL that messages show has the prefix, is canonical, and is accepted by --store.
func TestStoreURL(t *testing.T) {
	for given, want := range map[string]string{
		"fs:/srv/store/":              "fs:/srv/store?prefix=tierfs",
		"fs:///srv/store/?prefix=a/b": "fs:/srv/store?prefix=a/b",
		"fs:/srv/store?prefix=":       "fs:/srv/store?prefix=",
		"S3://logs":                   "s3://logs/tierfs",
		"s3://logs/a/b/":              "s3://logs/a/b",
		"gs://logs/a":                 "gs://logs/a",
		"az://account/logs/a":         "az://account/logs/a",
	} {
		for _, url := range []string{given, want} {
			settings, err := config.StoreURL(url, "--store")
			must(t, err)
			c, err := config.Load(config.Input{Flags: settings})
			must(t, err)
			if got := URL(c); got != want {
				t.Errorf("%s is shown as %s, want %s", url, got, want)
			}
		}
	}
}

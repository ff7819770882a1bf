package daemon

import (
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
)

// Only the bucket decides whether a plan's source is the mount's own store.
func TestWithBucket(t *testing.T) {
	s3, dir, azure := config.Default(), config.Default(), config.Default()
	s3.Store.Backend, s3.Store.S3.Bucket = "s3", "ours"
	dir.Store.Backend, dir.Store.FS.Path = "fs", "/store/"
	azure.Store.Backend, azure.Store.Azure = "azure", config.Azure{Account: "ours", Container: "logs", AccountKey: "a2V5"}
	for _, c := range []struct {
		mount     *config.Config
		url       string
		own, keys bool
	}{
		{s3, "s3://ours/another/prefix", true, false},
		{s3, "s3://theirs", false, false},
		{s3, "gs://ours", false, false},
		{dir, "fs:/store?prefix=other", true, false},
		{dir, "fs:/store2?prefix=other", false, false},
		{azure, "az://ours/old/p", false, true},
		{azure, "az://theirs/logs/p", false, false},
	} {
		other, err := withBucket(c.mount, c.url)
		if err != nil {
			t.Fatal(err)
		}
		if own := storeconn.URL(other) == storeconn.URL(c.mount); own != c.own || (other.Store.Azure.AccountKey != "") != c.keys {
			t.Errorf("%s is opened as %s", c.url, storeconn.URL(other))
		}
	}
	if _, err := withBucket(s3, "sim:"); err == nil {
		t.Error("a simulated store is accepted")
	}
}

package config

import (
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestChanges checks that a reload reports when each changed setting takes effect, shows no secret,
// and applies no setting early.
func TestChanges(t *testing.T) {
	text := "[mount]\nsource = \"/a\"\n[store.s3]\naccess_key = \"me\"\nsecret_key = \"old\"\n[cache]\npath = \"/c\"\n"
	before := load(t, text, nil)
	fixed := before.Fixed()
	before.Mount.Mountpoint = "/a" // as Resolve does
	after := load(t, "[mount]\nsource = \"/b\"\n[store.s3]\naccess_key = \"me\"\nsecret_key = \"new\"\n[cache]\npath = \"/c\"\nmemory = \"32 MiB\"\n[upload]\nbandwidth = \"50 MB/s\"\n"+
		"[[retention.topic]]\nname = \"a\"\nlocal_retention_age = \"6 h\"\n[[retention.topic]]\nname = \"b\"\ntiered_storage = false\n", nil)
	changes := before.Changes(after, fixed)
	want := []Change{
		{"mount.source", `"/a"`, `"/b"`, AtMount},
		{"store.s3.secret_key", "***", "***", AtOnce},
		{"upload.bandwidth", `"unlimited"`, `"50 MB/s"`, AtOnce},
		{"cache.memory", `"64 MiB"`, `"32 MiB"`, AtUpgrade},
		{"retention.topic", "[]", "[a: 6 h, unlimited; b: not tiered]", AtOnce},
	}
	if diff := cmp.Diff(want, changes); diff != "" {
		t.Error(diff)
	}
	now := before.With(after, changes, AtOnce)
	if now.Mount.Source != "/a" || now.Cache.Memory != 64*MiB || now.Upload.Bandwidth != 50e6 || now.Store.S3.SecretKey != "new" || len(now.Retention.Topic) != 2 {
		t.Errorf("got %+v", now)
	}
	if before.Upload.Bandwidth != UnlimitedRate {
		t.Error("the settings of before were changed")
	}
	if left := now.Changes(after, nil); !slices.Equal(left, want[3:4]) {
		t.Errorf("left are %v", left)
	}
	if c := load(t, text, nil).Changes(load(t, text, nil), fixed); c != nil {
		t.Errorf("nothing has changed, but %v", c)
	}
}

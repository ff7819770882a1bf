package settings

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
)

// A rule without the key follows store.compression, also after a reload that changes nothing else.
func TestCompressionOfATopic(t *testing.T) {
	const rules = `TIERFS_RETENTION_TOPIC=[{name = "off", compression = "off"}, {name = "zstd", compression = "ZSTD"}, {name = "inherits"}]`
	before, err := Load(config.Input{Env: []string{rules}})
	if err != nil {
		t.Fatal(err)
	}
	read, err := Load(config.Input{Env: []string{rules, "TIERFS_STORE_COMPRESSION=auto"}})
	if err != nil {
		t.Fatal(err)
	}
	after := before.With(read, before.Changes(read, before.Fixed()), config.AtOnce)
	for topic, want := range map[string][2]bucket.Mode{
		"off":      {bucket.CompressOff, bucket.CompressOff},
		"zstd":     {bucket.CompressAlways, bucket.CompressAlways},
		"inherits": {bucket.CompressOff, bucket.CompressAuto},
		"no rule":  {bucket.CompressOff, bucket.CompressAuto},
	} {
		if got := [2]bucket.Mode{Compression(before, topic), Compression(after, topic)}; got != want {
			t.Errorf("%s: modes before and after the reload = %v, want %v", topic, got, want)
		}
	}
}

func TestUnknownCompressionIsRefused(t *testing.T) {
	for _, env := range []string{"TIERFS_STORE_COMPRESSION=lz4", `TIERFS_RETENTION_TOPIC=[{name = "a", compression = "lz4"}]`} {
		_, err := Load(config.Input{Env: []string{env}})
		if err == nil || !strings.Contains(err.Error(), `compression = "lz4"`) || !strings.Contains(err.Error(), `"zstd"`) {
			t.Errorf("%s: err = %v, want the key, the value and the allowed values", env, err)
		}
	}
}

package config

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestSample checks that the packaged settings file changes no default, and that each of its lines
// is valid as written.
func TestSample(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tierfs.toml")
	load := func(text []byte) *Config {
		t.Helper()
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(Input{File: file})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	if diff := cmp.Diff(string(Default().Encode()), string(load(Sample()).Encode())); diff != "" {
		t.Errorf("the file changes the defaults:\n%s", diff)
	}
	sample := string(Sample())
	const store = "#store.url = \"s3://my-bucket/kafka\"\n"
	if c := load([]byte(strings.Replace(sample, store, store[1:], 1) + "store.s3.endpoint = \"http://127.0.0.1:9\"\n")); c.Store.S3.Bucket != "my-bucket" || c.Store.S3.Endpoint == "" {
		t.Errorf("with the line of the store it is %+v", c.Store)
	}
	c := load(regexp.MustCompile(`(?m)^#([a-z0-9_.]+ = |\[\[)`).ReplaceAll([]byte(strings.Replace(sample, store, "", 1)), []byte("$1")))
	if len(c.Retention.Topic) != 1 || c.Retention.Topic[0].Name != "orders-*" {
		t.Errorf("the topics are %+v", c.Retention.Topic)
	}
	c.Retention.Topic = nil
	if diff := cmp.Diff(string(Default().Encode())+"backup.enabled = false\n", string(c.Encode())); diff != "" {
		t.Errorf("a line that is no comment any more has another value than the default:\n%s", diff)
	}
	for _, k := range Keys() {
		if c.Origin(k.Path).Source != FromFile {
			t.Errorf("%s is missing", k.Path)
		}
	}
}

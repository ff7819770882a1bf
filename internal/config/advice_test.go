package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A mistake gets advice that leads to what the user meant, as an error or as a warning.
func TestAdvice(t *testing.T) {
	for _, c := range []struct {
		file, env, want string
		accepted        bool
	}{
		{file: "store.share = false", want: `"off" not to share`},
		{file: `store.share = "false"`, want: `write "off" to turn sharing off`, accepted: true},
		{file: "mount.writes = true", want: `["auto" "through" "writeback"]`},
		{file: `store.ulr = "fs:/d"`, want: "did you mean store.url?"},
		{file: "[store]\nchunk_size = 1", want: "did you mean cache.chunk_size?"},
		{env: "TIERFS_STORE_ULR=fs:/d", want: "did you mean TIERFS_STORE_URL?"},
		{env: "TIERFS_CONFG=/f", want: "did you mean TIERFS_CONFIG?", accepted: true},
	} {
		path := filepath.Join(t.TempDir(), "tierfs.toml")
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		loaded, err := Load(Input{File: path, Env: []string{c.env}})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(loaded.Warnings())
		}
		if !strings.Contains(got, c.want) || (err == nil) != c.accepted {
			t.Errorf("%s%s: got %s (error: %t), want %s", c.file, c.env, got, err != nil, c.want)
		}
	}
}

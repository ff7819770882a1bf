package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNestingLimit(t *testing.T) {
	deep := strings.Repeat("[{a.", 100)
	for document, refused := range map[string]bool{
		"a = " + strings.Repeat("[\n", 100):        true,
		"a = " + strings.Repeat("{a = ", 100):      true,
		strings.Repeat(`"a".`, 100) + "b = 1":      true,
		"# " + deep:                                false,
		`store.prefix = "\"` + deep + `"`:          false,
		"store.prefix = '''\n" + deep + "'''":      false,
		"a = [" + strings.Repeat("1.5,", 99) + "]": false,
	} {
		file := filepath.Join(t.TempDir(), "tierfs.toml")
		if err := os.WriteFile(file, []byte(document), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Load(Input{File: file})
		if got := err != nil && strings.Contains(err.Error(), "levels deep"); got != refused {
			t.Errorf("%.30q: %v", document, err)
		}
	}
}

package config

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "rewrite docs/settings.md")

// settingsPage is what follows the introduction of docs/settings.md: a table for each section of
// the file.
func settingsPage() string {
	var b strings.Builder
	section := ""
	for _, k := range Keys() {
		if slices.Contains(unused, k.Path) {
			continue
		}
		dot := strings.LastIndexByte(k.Path, '.')
		if k.Path[:dot] != section {
			section = k.Path[:dot]
			fmt.Fprintf(&b, "\n## [%s]\n\n| Key | Default | Description |\n|---|---|---|\n", section)
		}
		value, text := k.Default, k.Help
		if value != "" {
			value = "`" + value + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", k.Path[dot+1:], value, text)
	}
	return b.String()
}

// TestSettingsPage checks that docs/settings.md matches the code, and that each setting is
// explained.
func TestSettingsPage(t *testing.T) {
	left := maps.Clone(help)
	for _, k := range Keys() {
		if k.Help == "" {
			t.Errorf("%s: neither help nor a tag has a sentence for it", k.Path)
		}
		if k.Help == help[k.Path] {
			delete(left, k.Path)
		}
	}
	if len(left) > 0 {
		t.Errorf("help has settings that are not there, or have a tag: %q", left)
	}
	const path = "../docs/settings.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	intro, have, _ := strings.Cut(string(page), "\n## [")
	have = "\n## [" + have
	if *update {
		if err := os.WriteFile(path, []byte(intro+settingsPage()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if diff := cmp.Diff(settingsPage(), have); diff != "" {
		t.Errorf("%s is not what the code has; run go test ./config -run %s -update\n%s", path, t.Name(), diff)
	}
}

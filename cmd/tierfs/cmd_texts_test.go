//go:build system

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
)

// TestTexts checks that the generated files document every command that help lists, and every
// setting.
func TestTexts(t *testing.T) {
	dir := t.TempDir()
	if _, err := runHere(t, nil, "texts", dir); err != nil {
		t.Fatal(err)
	}
	page := func(name string) string {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return withoutEscapes(text)
	}
	help, err := runHere(t, nil, "help")
	if err != nil {
		t.Fatal(err)
	}
	_, commands, _ := strings.Cut(help, rootExample)
	listed := regexp.MustCompile(`(?m)^  ([a-z][a-z-]+)  +(.*)`).FindAllStringSubmatch(commands, -1)
	if root, _ := new(program).commands(); len(listed) != len(subcommands(root)) {
		t.Errorf("the help lists %d commands:\n%s", len(listed), help)
	}
	for _, line := range listed {
		if !strings.Contains(page("man/man8/tierfs-"+line[1]+".8"), line[2]) {
			t.Errorf("the page of %s does not say %q", line[1], line[2])
		}
	}
	settings := page("man/man5/tierfs.toml.5")
	for _, k := range config.Keys() {
		if !strings.Contains(settings, k.Help) {
			t.Errorf("the page of settings does not say what %s is", k.Path)
		}
	}
	for _, name := range []string{"zsh/site-functions/_tierfs", "fish/vendor_completions.d/tierfs.fish"} {
		if !strings.Contains(page(name), "tierfs") {
			t.Errorf("%s is empty", name)
		}
	}
	if out, err := exec.Command("bash", "-n", filepath.Join(dir, "bash-completion/completions/tierfs")).CombinedOutput(); err != nil {
		t.Errorf("bash does not read the completions: %v: %s", err, out)
	}
	for _, name := range []string{"man8/tierfs.8", "man8/mount.tierfs.8", "man5/tierfs.toml.5"} {
		if !strings.Contains(page("man/"+name), ".SH SEE ALSO") {
			t.Errorf("%s is incomplete", name)
		}
	}
}

// withoutEscapes returns a man page without the escapes that protect its text.
func withoutEscapes(page []byte) string {
	return strings.NewReplacer(`\\`, `\`, `\&`, "", `\-`, "-").Replace(string(page))
}

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestVersionNumber checks that a build without a tag or linker flag shows a version number, and
// that the changelog begins with that version.
func TestVersionNumber(t *testing.T) {
	out, err := runHere(t, nil, "version")
	m := regexp.MustCompile(`^tierfs +(\d+\.\d+\.\d+)(-dev)?\n`).FindStringSubmatch(out)
	if err != nil || m == nil {
		t.Fatalf("no version number in %q: %v", out, err)
	}
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if _, newest, _ := strings.Cut(string(changelog), "\n## "); !strings.HasPrefix(newest, m[1]+" ") {
		t.Errorf("the first section of CHANGELOG.md is not for version %s", m[1])
	}
}

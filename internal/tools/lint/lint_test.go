package main_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The linter reports the findings of go vet and staticcheck, including unused code, and obeys an
// ignore directive.
func TestLint(t *testing.T) {
	lint := filepath.Join(t.TempDir(), "lint")
	if out, err := exec.Command("go", "build", "-o", lint, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	out, err := exec.Command("go", "vet", "-vettool="+lint, "./testdata/faulty").CombinedOutput()
	if err == nil {
		t.Error("faults do not fail it")
	}
	var lines []string
	for line := range strings.Lines(string(out)) {
		// The path may begin with another clone's directory: with -trimpath, clones share the
		// findings that the go command has cached.
		if _, place, found := strings.Cut(line, "testdata/faulty/faulty.go:"); found {
			number, _, _ := strings.Cut(place, ":")
			lines = append(lines, number)
		}
	}
	slices.Sort(lines)
	if lines = slices.Compact(lines); !slices.Equal(lines, []string{"11", "15", "16", "23"}) {
		t.Errorf("faults in the lines %q:\n%s", lines, out)
	}
}

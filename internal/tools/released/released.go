// Package released checks that programs and scripts written against any release keep working. It
// exists for tests: its own test lists the exported Go declarations, and that of cmd/tierfs lists
// commands, settings, JSON fields, routes and metrics.
//
// Each release has one list, and every line of every list must still be true of the code. A Go
// type may move below internal/ if an alias stays in its place.
package released

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.String("update", "", "write the list of the release with this `commit` from the code as it is")

// Compare fails the test for each line of the lists stem-COMMIT.txt that the code does not have.
// current returns the lines of the code; it is given the lines of one list. retuned lists the lines
// of defaults that have changed on purpose, and that affect only performance.
//
// To record a release, run the test at its commit with -update=COMMIT.
func Compare(t *testing.T, stem string, current func(released []string) []string, retuned ...string) {
	t.Helper()
	if *update != "" {
		// The second pass names each type as a later comparison with this list will.
		lines := slices.Compact(slices.Sorted(slices.Values(current(current(nil)))))
		text := fmt.Sprintf("# Made by %s at commit %s.\n%s\n", t.Name(), *update, strings.Join(lines, "\n"))
		if err := os.WriteFile(stem+"-"+*update+".txt", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	lists, err := filepath.Glob(stem + "-*.txt")
	if err != nil || len(lists) == 0 {
		t.Fatalf("no list matches %s-*.txt: %v", stem, err)
	}
	for _, path := range lists {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		want := strings.Split(strings.TrimSpace(string(text)), "\n")[1:]
		have := make(map[string]bool)
		for _, line := range current(want) {
			have[line] = true
		}
		for _, line := range want {
			if !have[line] && !slices.Contains(retuned, line) {
				t.Errorf("%s: released, and now missing or changed: %s", path, line)
			}
		}
	}
}

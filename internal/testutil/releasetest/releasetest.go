// Package releasetest compares the code with a list of what the releases have promised to users, such
// as commands, settings and links. A list has the lines of all releases, and each must still be true.
package releasetest

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.String("update", "", "add the code as it is to the list, as the release with this `commit`")

// Compare fails the test for each line of the list at path that the code does not have. current
// returns the lines of the code; it is given those of the list. retuned has the lines of defaults
// that have changed on purpose, and that affect only performance.
//
// To record a release, run the test at its commit with -update=COMMIT. That never removes a line.
func Compare(t *testing.T, path string, current func(released []string) []string, retuned ...string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	header, body, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
	want := strings.Split(body, "\n")

	if *update != "" {
		want = append(want, current(want)...)
		slices.Sort(want)
		want = slices.Compact(want)
		text = fmt.Appendf(nil, "%s %s\n%s\n", header, *update, strings.Join(want, "\n"))
		if err := os.WriteFile(path, text, 0o644); err != nil {
			t.Fatal(err)
		}
	}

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

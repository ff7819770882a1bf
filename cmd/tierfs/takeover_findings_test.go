package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/admin"
)

// A check that continues with the next daemon receives its first findings again.
func TestFindingsAreReportedOnce(t *testing.T) {
	var paths []string
	report, restart := withoutRepeats(func(f admin.Finding) { paths = append(paths, f.Path) })
	for _, run := range []string{"a a b", "b", "c b a a a"} {
		restart()
		for path := range strings.FieldsSeq(run) {
			report(admin.Finding{Path: path})
		}
	}
	if got := strings.Join(paths, " "); got != "a a b c a" {
		t.Errorf("got %s", got)
	}
}

//go:build system

package restore

import (
	"os"
	"strings"
	"testing"
)

// The warning about an only in-sync replica is given while the directory is still empty.
func TestOnlyReplicasAreReportedFirst(t *testing.T) {
	dir := t.TempDir()
	o := options(open(t, dir), uploaded(t, 1, 1, true))
	o.Explicit, o.TakeOver = true, true
	reported := ""
	o.Begin = func(notes []string) {
		reported = strings.Join(notes, " ")
		if names, err := os.ReadDir(dir); len(names) > 0 || err != nil {
			t.Errorf("the directory has %v: %v", names, err)
		}
	}
	if _, err := Run(t.Context(), o); err != nil || !strings.Contains(reported, "only in-sync replica") {
		t.Errorf("said first: %q; %v", reported, err)
	}
}

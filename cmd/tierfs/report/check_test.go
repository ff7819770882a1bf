package report

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
)

// TestPrintChecked checks that a frequent kind of finding is summarized in one line with its cause.
// Kinds that were printed in full, and findings of a daemon that reports no groups, get no summary.
func TestPrintChecked(t *testing.T) {
	r := admin.CheckResult{Partitions: 3, Records: 50, Objects: 100, Findings: 30, Groups: []admin.FindingGroup{
		{Kind: "hole", Findings: 2, Files: 2, Partitions: 1, Problem: "are holes", Cause: "why"},
		{Kind: "object-missing", Findings: 24, Files: 12, Partitions: 3, Problem: "have no objects", Cause: "is this the right bucket?"},
		{Kind: "gap", Findings: 4, Files: 1, Partitions: 1, Problem: "have gaps", Cause: "restore them"},
		{Kind: "removed-files", Findings: 8, Files: 8, Partitions: 8, Problem: "have lost files", Cause: "restore"},
	}}
	const sum = "checked 3 partitions, 50 uploaded segments, 100 objects: 30 findings\n"
	group := "12 files in 3 directories have no objects: is this the right bucket? (--all lists them)\n" +
		"1 file has 4 findings of the kind \"gap\": restore them (--all lists them)\n" +
		"8 partitions have lost files: restore (--all lists them)\n"
	const hint = "some findings may be repairable without data loss: run `tierfs check --repair --from STORE DIR`\n"
	for show, want := range map[struct{ all, repair bool }]string{{}: group + hint + sum, {repair: true}: group + sum, {all: true}: sum} {
		var out bytes.Buffer
		Checked(&out, r, show.all, show.repair)
		if out.String() != want {
			t.Errorf("%+v: got %s", show, out.String())
		}
	}
}

func TestDrillPrintsTheRecoveryPoint(t *testing.T) {
	point := &drill.RecoveryPoint{Notes: []string{"out-0 holds it back"}}
	point.Captured = time.Unix(1e9, 0)
	var out strings.Builder
	printDrilledCluster(&out, drill.Cluster{RecoveryPoint: point})
	if got := out.String(); !strings.Contains(got, "from the recovery point of") || !strings.Contains(got, "(2001-09-09T01:46:40Z)\nnote: out-0 holds it back\n") {
		t.Errorf("got:\n%s", got)
	}
}

package report

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/metrics/status"
)

// Tables show a label in place of a released reason that is hard to read, and others as they are.
func TestReasonLabels(t *testing.T) {
	var out strings.Builder
	err := Segments(&out, []admin.Segment{{Why: status.ReasonBehind}, {Why: "of a later version"}})
	if got := out.String(); err != nil || !strings.Contains(got, "an earlier segment stays local") || !strings.Contains(got, "of a later version") {
		t.Errorf("%v\n%s", err, got)
	}
}

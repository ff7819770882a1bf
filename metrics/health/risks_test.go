package health

import (
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

// A risk applies to its topics until it is accepted or cleared, and keeps the time of its first
// report.
func TestRisks(t *testing.T) {
	var risks Risks
	want := func(topic string, accepted []string, wantLoss, wantSuspect bool) {
		t.Helper()
		if loss, suspect := risks.Of(topic, accepted); loss != wantLoss || suspect != wantSuspect {
			t.Errorf("%s, accepting %q: loss %t, suspect %t", topic, accepted, loss, suspect)
		}
	}
	want("a", nil, false, false)
	risks.Report(status.Risk{Code: "recovery-fails", Topics: []string{"c", "a"}})
	want("a", nil, false, true)
	want("b", nil, false, false)
	risks.Report(status.Risk{Code: "identity-lost"})
	want("b", nil, true, false)
	want("a", []string{"identity-lost"}, false, true)
	first := risks.List(nil)[0]
	if risks.Report(status.Risk{Code: "identity-lost"}) || !risks.List(nil)[0].Since.Equal(first.Since) {
		t.Error("the second report counts as a new risk")
	}
	risks.Clear("identity-lost")
	want("b", nil, false, false)
}

package attachplan

import (
	"reflect"
	"testing"
	"time"
)

func TestNotesOfAStoredPlanBecomeFields(t *testing.T) {
	const unusable = "broker 2 gets no replicas in /a, b, which is cordoned"
	stored := sample()
	stored.Notes = []string{
		unusable,
		"group offsets: from the recovery point of 2001-09-09T01:46:40.000000005Z",
		"group offsets: old-1 holds the recovery point back: a: b",
		"group offsets: warning",
		"copy a=b into whatever manages these topics",
	}
	want := sample()
	want.Notes = []string{unusable}
	want.Target.Unusable = []LogDir{{2, "/a, b"}}
	want.RecoveryPoint = RecoveryPoint{Captured: time.Unix(1e9, 5).UTC(), HeldBackBy: "old-1", Reason: "a: b"}
	want.OffsetNotes = []string{"warning"}
	want.ManagedNotes = stored.Notes[4:]

	for _, plan := range []*Plan{stored, want} {
		if got := must(Parse(must(plan.Marshal()))); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v", got)
		}
	}
}

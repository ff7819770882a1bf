package attachplan

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

// Version 0.3.0 refuses a plan with an unknown field, so a point may change only the notes.
func TestRecoveryPointIsInTheNotes(t *testing.T) {
	point := RecoveryPoint{Captured: time.Unix(1e9, 5).UTC(), HeldBackBy: "old-1", Reason: "a: b"}
	plan := sample()
	plan.Notes = []string{"other"}
	plan.NoteRecoveryPoint(point)
	plan.NoteOffsets("warning")
	plan = must(Parse(must(plan.Marshal())))
	if got := plan.RecoveryPoint(); got != point {
		t.Errorf("got %+v", got)
	}
	offsets, others := plan.SplitNotes()
	if !slices.Equal(offsets, []string{"old-1 holds the recovery point back: a: b", "warning"}) || !slices.Equal(others, []string{"other"}) {
		t.Errorf("the notes are %q and %q", offsets, others)
	}
	plan.Notes = nil
	if !reflect.DeepEqual(plan, sample()) {
		t.Errorf("got %+v", plan)
	}
}

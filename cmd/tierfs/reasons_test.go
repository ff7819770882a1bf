package main

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/upload"
)

// Tables show a label in place of a released reason that is hard to read, and others as they are.
func TestReasonLabels(t *testing.T) {
	var out strings.Builder
	err := printSegments(&out, []admin.Segment{{Why: string(upload.ReasonBehind)}, {Why: "of a later version"}})
	if got := out.String(); err != nil || !strings.Contains(got, "an earlier segment stays local") || !strings.Contains(got, "of a later version") {
		t.Errorf("%v\n%s", err, got)
	}
}

func TestKeptValuesAndLabels(t *testing.T) {
	for stay, want := range map[upload.Stay][2]string{
		{Recalled: true}: {"brought back by tierfs rehydrate", "rehydrated on request"},
		{Size: 1}:        {"retention: until its partition has 1 B", "retention: until the partition exceeds 1 B"},
	} {
		if got := [2]string{keptBy(&stay), reasonLabel(keptBy(&stay))}; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

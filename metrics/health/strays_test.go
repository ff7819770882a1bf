package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/metrics/status"
)

func TestOnlyStraysOfDeletedTopicsAreRemoved(t *testing.T) {
	s := healthyStatus()
	s.Mountpoint = "/kafka data"
	s.Strays = []status.Stray{{Path: "moved-0.1-stray"}, {Path: "copy of a-0.1-stray", TopicDeleted: true}}
	if fix := Problems(s, now)[0].Fix; strings.Contains(fix, "rm -r") {
		t.Errorf("got %q", fix)
	}

	s.Strays = append(s.Strays, status.Stray{Path: "-a-0.1-stray", TopicDeleted: true})
	if fix := Problems(s, now)[0].Fix; !strings.Contains(fix, "lost or restored; if their topics were deleted on purpose, run `cd '/kafka data' && rm -r -- -a-0.1-stray`;") {
		t.Errorf("got %q", fix)
	}

	starting := *s
	starting.BrokerStarts = []status.BrokerStart{{PID: 1, Since: now}}
	if fix := Problems(&starting, now)[0].Fix; strings.Contains(fix, "rm -r") {
		t.Errorf("while the broker starts: %q", fix)
	}

	for i := range 100 {
		s.Strays = append(s.Strays, status.Stray{Path: fmt.Sprintf("%0245d-0.1-stray", i), TopicDeleted: true})
	}
	if fix := Problems(s, now)[0].Fix; len(fix) > 2000 || !strings.Contains(fix, "-stray`, and see the status again for 95 more") {
		t.Errorf("got %q", fix)
	}
}

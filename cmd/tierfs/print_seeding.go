package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/metrics/status"
)

// shownCopies is how many copied replicas the status names. The JSON status and the log have more.
const shownCopies = 5

// seeding prints the rows about new replicas, if there were any.
func (t statusTable) seeding(s *status.Seeding) {
	if s == nil || (s.Seeded == 0 && len(s.Copied) == 0) {
		return
	}
	var copied int64
	var reasons []string
	for _, reason := range slices.Sorted(maps.Keys(s.Copied)) {
		copied += s.Copied[reason]
		reasons = append(reasons, fmt.Sprintf("%s: %d", reason, s.Copied[reason]))
	}
	t.row("new replicas", "%d seeded, %d copied by Kafka%s", s.Seeded, copied, when(copied > 0, " ("+strings.Join(reasons, ", ")+")"))
	for _, c := range s.Copies[max(0, len(s.Copies)-shownCopies):] {
		t.row("copied replica", "%s: %s", c.Partition, printable(c.Detail))
	}
}

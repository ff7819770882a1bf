package segments

import (
	"testing"

	"github.com/tierfs/tierfs/marker"
)

func TestJudge(t *testing.T) {
	const full, half = 1000, 500
	verified := marker.Marker{Start: 100, End: 199, Size: full}
	unverified := verified
	unverified.Flags = marker.FlagBlockChecksums

	for name, c := range map[string]struct {
		e    evidence
		want finding
	}{
		"empty":                      {evidence{next: 200}, altered},
		"torn":                       {evidence{next: 200, size: half, invalid: true}, corrupt},
		"cut at a batch":             {evidence{next: 200, size: half, end: 149}, altered},
		"cut at a batch, unmounted":  {evidence{next: 200, size: half, end: 149, unwatched: true, modified: true}, altered},
		"truncated, and then a roll": {evidence{next: 150, size: half, end: 149}, superseded},
		"truncated and appended to":  {evidence{next: 260, size: 2 * full, end: 259}, superseded},
		"cut, and the next removed":  {evidence{next: 300, size: half, end: 149}, altered},
		"flipped last base offset":   {evidence{next: 200, size: full, end: 455, unwatched: true}, corrupt},
		"flipped leader epoch":       {evidence{next: 200, size: full, end: 199}, corrupt},
		"edited while unmounted":     {evidence{next: 200, size: full, end: 199, unwatched: true, modified: true}, altered},
		"fetched again":              {evidence{next: 200, size: full, end: 199, unwatched: true, modified: true, successorIsNewer: true}, superseded},
		"cleaned while unmounted":    {evidence{next: 200, size: half, end: 170, unwatched: true, modified: true, compacted: true}, superseded},
		"compacted, and cut":         {evidence{next: 200, size: half, end: 170, compacted: true}, altered},
	} {
		c.e.rec = verified
		if got := c.e.judge(); got != c.want {
			t.Errorf("%s: the finding is %d, want %d", name, got, c.want)
		}
	}

	healed := evidence{rec: unverified, next: 200, size: full, end: 199}
	if got := healed.judge(); got != superseded {
		t.Errorf("a valid file with an unverified object has the finding %d", got)
	}
}

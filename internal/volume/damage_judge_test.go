package volume

import (
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/marker"
)

func TestJudge(t *testing.T) {
	const handedBack = backing.HandedBack
	verified := marker.Marker{Start: 100, End: 199}
	unverified := verified
	unverified.Flags = marker.FlagBlockChecksums

	for name, c := range map[string]struct {
		e    evidence
		want finding
	}{
		"empty":                           {evidence{next: 200, empty: true}, altered},
		"torn":                            {evidence{next: 200, invalid: true, badChecksums: true}, corrupt},
		"offsets out of order":            {evidence{next: 200, invalid: true}, altered},
		"cut at a batch":                  {evidence{next: 200, end: 149}, altered},
		"cut at a batch, handed back":     {evidence{next: 200, end: 149, origin: handedBack}, altered},
		"truncated, and then a roll":      {evidence{next: 150, end: 149, newSuccessor: true}, superseded},
		"truncated and appended to":       {evidence{next: 260, end: 259, newSuccessor: true}, superseded},
		"has its removed successor":       {evidence{next: 260, end: 259}, altered},
		"the object would overlap":        {evidence{next: 160, end: 149}, disputed},
		"cut, and the next removed":       {evidence{next: 300, end: 149}, altered},
		"flipped last base offset":        {evidence{next: 200, end: 455}, altered},
		"edited, handed back":             {evidence{next: 200, end: 199, origin: handedBack}, altered},
		"fetched again":                   {evidence{next: 200, end: 199, origin: handedBack, newSuccessor: true}, superseded},
		"cleaned, handed back":            {evidence{next: 200, end: 170, compacted: true, newFile: true, origin: handedBack}, superseded},
		"cleaned to nothing":              {evidence{next: 200, empty: true, backdated: true, compacted: true, newFile: true, origin: handedBack}, superseded},
		"created by logrotate":            {evidence{next: 200, empty: true, compacted: true, newFile: true, origin: handedBack}, disputed},
		"replaced in a locked directory":  {evidence{next: 200, end: 170, compacted: true, newFile: true}, disputed},
		"compacted, and the inode is cut": {evidence{next: 200, end: 170, compacted: true, origin: handedBack}, altered},
		"compacted, without birth times":  {evidence{next: 200, end: 170, compacted: true, unordered: true}, disputed},
		"removed":                         {evidence{next: 200, empty: true, compacted: true, newFile: true, origin: backing.Removed}, altered},
		"removed, and cleaned since":      {evidence{next: 200, empty: true, compacted: true, newFirst: true, origin: backing.Removed}, disputed},
	} {
		c.e.rec = verified
		if got := c.e.judge(); got != c.want {
			t.Errorf("%s: the finding is %d, want %d", name, got, c.want)
		}
	}

	healed := evidence{rec: unverified, next: 200, end: 199}
	if got := healed.judge(); got != superseded {
		t.Errorf("a valid file with an unverified object has the finding %d", got)
	}
}

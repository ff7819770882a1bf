package inventory

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// candidate is a segment in the store that may belong to its partition's log.
type candidate struct {
	marker.Record
	life *life
	up   upload
	// topicID and epochs are what the object's metadata says; empty: nothing.
	topicID string
	epochs  []Epoch
	named   int // 1 more than its place among the manifest's records; 0: no manifest names it
	// successor is where the next segment with bytes starts, by the manifest. A broker may leave offsets out before it. 0: it is not known.
	successor uint64
}

// choose returns, ascending, those that are the log. An upload may be there of a segment that was uploaded again since, or that was cut
// off the log: its objects stay for a while. Where offsets overlap, what was stored last is right.
func choose(all []candidate) (log []candidate) {
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), a.up.stored.Compare(b.up.stored), cmp.Compare(min(a.named, 1), min(b.named, 1)), cmp.Compare(a.UploadID, b.UploadID))
	})
	for _, c := range all {
		older := false
		for len(log) > 0 && log[len(log)-1].End >= c.Start && !older {
			last := log[len(log)-1]
			if older = c.yieldsTo(last); !older {
				log = log[:len(log)-1]
			}
		}
		if !older {
			log = append(log, c)
		}
	}
	return log
}

// yieldsTo reports whether c is left out for another one that reaches into it. Some stores know whole seconds only. Within one, the segment
// that starts earlier stays, unless the manifest names only c: without it the log would have a hole.
func (c candidate) yieldsTo(other candidate) bool {
	if c.up.stored.Equal(other.up.stored) {
		return other.Start < c.Start && (c.named == 0 || other.named > 0)
	}
	return c.up.stored.Before(other.up.stored)
}

package inventory

import "github.com/tierfs/tierfs/internal/source"

// Range is a range of offsets, both inclusive.
type Range struct{ From, To uint64 }

// successorOf returns candidate.successor for record i of a manifest. From Next on, the next record need not be the next segment: others between
// them may not have been uploaded.
func successorOf(m *source.Manifest, i int) uint64 {
	switch {
	case m.Records[i].Start >= m.Next:
		return 0
	case i+1 < len(m.Records):
		return min(m.Records[i+1].Start, m.Next)
	}
	return m.Next
}

// gaps lists the offsets between the segments that are in no object.
func gaps(log []candidate) (out []Range) {
	for i := 1; i < len(log); i++ {
		if a, b := log[i-1], log[i]; a.End+1 != b.Start && a.successor != b.Start {
			out = append(out, Range{a.End + 1, b.Start - 1})
		}
	}
	return out
}

// gapBefore lists the offsets before the first segment in the store that a manifest says were not uploaded, although later ones were.
func gapBefore(m *source.Manifest, first candidate) []Range {
	if len(m.Records) == 0 || m.Records[len(m.Records)-1].Start < m.Next || first.Start <= m.Next {
		return nil
	}
	return []Range{{m.Next, first.Start - 1}}
}

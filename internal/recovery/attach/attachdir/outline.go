package attachdir

import (
	"slices"

	"github.com/tierfs/tierfs/internal/catalog"
)

// Outline estimates the result of [Resolve] without a time limit, and makes no request. It finds
// neither open transactions nor the losses of a compacted log, so no directory can be built from it.
func Outline(l *catalog.Reader) Range {
	b := bounds{start: l.Start, end: max(l.Start, l.End()), until: noTimeLimit}
	r := Range{Start: b.start, First: b.start, End: b.end}
	for _, p := range pieces(l, b) {
		if p.segment != nil {
			r.addWhole(p)
			continue
		}
		r.Local = p.size
		r.addTimestamp(l.Tail.MaxTimestamp)
		if slices.ContainsFunc(l.TailParts(), func(part catalog.TailPart) bool { return part.Segment == nil && !part.NoTransactions }) {
			r.TransactionsEnd = b.end
		}
	}
	r.addSealedTransactions(l)
	return r
}

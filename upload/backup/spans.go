package backup

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// span is the offsets from from to before next.
type span struct{ from, next uint64 }

// spans is a set of offsets.
type spans []span

func spansOf(pieces []tail.Piece) (out spans) {
	for _, p := range pieces {
		out = append(out, span{p.From, p.Next})
	}
	return out.joined()
}

// joined returns the set as ascending spans that do not touch. It modifies s.
func (s spans) joined() spans {
	slices.SortFunc(s, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	out := s[:0]
	for _, one := range s {
		switch n := len(out); {
		case one.from >= one.next:
		case n > 0 && one.from <= out[n-1].next:
			out[n-1].next = max(out[n-1].next, one.next)
		default:
			out = append(out, one)
		}
	}
	return out
}

// gaps returns the parts of within that are not in s, which must be joined.
func (s spans) gaps(within span) (out spans) {
	for _, one := range s {
		if one.from >= within.next {
			break
		}
		if one.from > within.from {
			out = append(out, span{within.from, one.from})
		}
		within.from = max(within.from, one.next)
	}
	if within.from < within.next {
		out = append(out, within)
	}
	return out
}

// firstMissing returns the lowest offset at or after from that is not in s, which must be joined.
func (s spans) firstMissing(from uint64) uint64 {
	for _, one := range s {
		if one.from <= from {
			from = max(from, one.next)
		}
	}
	return from
}

// covers reports whether s, which must be joined, has all offsets of a span.
func (s spans) covers(one span) bool { return len(s.gaps(one)) == 0 }

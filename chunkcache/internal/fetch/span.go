package chunkcache

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// hash identifies an object on disk. It is the first 16 bytes of the SHA-256 of the key.
type hash [16]byte

func hashKey(key string) hash {
	sum := sha256.Sum256([]byte(key))
	return hash(sum[:16])
}

func shortHash(h hash) uint64 { return binary.LittleEndian.Uint64(h[:8]) }

// maxSpans limits the unread ranges that an extent remembers. A scan needs few, even if its reads
// arrive out of order.
const maxSpans = 8

// span is the range [lo, hi) of an object.
type span struct{ lo, hi int64 }

func (s span) isEmpty() bool { return s.lo >= s.hi }

// spans are ranges that do not overlap, in no order.
type spans []span

// take removes [lo, hi), and returns the number of bytes removed. Beyond maxSpans, it forgets the
// shortest range.
func (s *spans) take(lo, hi int64) (taken int64) {
	list := *s
	for i, old := range list {
		n := min(old.hi, hi) - max(old.lo, lo)
		if n <= 0 {
			continue
		}
		taken += n
		switch {
		case old.lo >= lo:
			list[i].lo += n
		case old.hi <= hi:
			list[i].hi -= n
		default:
			list[i].hi = lo
			list = append(list, span{hi, old.hi})
		}
	}
	list = slices.DeleteFunc(list, func(r span) bool { return r.lo == r.hi })
	if len(list) > maxSpans {
		slices.SortFunc(list, func(a, b span) int { return cmp.Compare(b.hi-b.lo, a.hi-a.lo) })
		list = list[:maxSpans]
	}
	*s = list
	return taken
}

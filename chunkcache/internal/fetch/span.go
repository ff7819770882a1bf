// Package fetch has the plain values that describe a download of the chunk cache: its object ([Hash]),
// its range ([Span]), the positions at which that may begin and end ([Table]), and its reason ([Class]).
// These values are all that the cache's other packages share.
package fetch

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// Hash identifies an object on disk. It is the first 16 bytes of the SHA-256 of the key.
type Hash [16]byte

// HashKey returns the hash of the object with the given key.
func HashKey(key string) Hash {
	sum := sha256.Sum256([]byte(key))
	return Hash(sum[:16])
}

// ShortHash returns the first 8 bytes of h, as a key for tables in memory.
func ShortHash(h Hash) uint64 { return binary.LittleEndian.Uint64(h[:8]) }

// maxSpans limits the unread ranges that an extent remembers. A scan needs few, even if its reads
// arrive out of order.
const maxSpans = 8

// Span is the range [Lo, Hi) of an object.
type Span struct{ Lo, Hi int64 }

// IsEmpty reports whether s contains no byte.
func (s Span) IsEmpty() bool { return s.Lo >= s.Hi }

// Spans are ranges that do not overlap, in no order.
type Spans []Span

// Take removes [lo, hi), and returns the number of bytes removed. Beyond maxSpans, it forgets the
// shortest range.
func (s *Spans) Take(lo, hi int64) (taken int64) {
	list := *s
	for i, old := range list {
		n := min(old.Hi, hi) - max(old.Lo, lo)
		if n <= 0 {
			continue
		}
		taken += n
		switch {
		case old.Lo >= lo:
			list[i].Lo += n
		case old.Hi <= hi:
			list[i].Hi -= n
		default:
			list[i].Hi = lo
			list = append(list, Span{hi, old.Hi})
		}
	}
	list = slices.DeleteFunc(list, func(r Span) bool { return r.Lo == r.Hi })
	if len(list) > maxSpans {
		slices.SortFunc(list, func(a, b Span) int { return cmp.Compare(b.Hi-b.Lo, a.Hi-a.Lo) })
		list = list[:maxSpans]
	}
	*s = list
	return taken
}

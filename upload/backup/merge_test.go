package backup

import (
	"math"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// TestMergesOfAWeek applies the merge policy to a piece per minute, without reading or storing any.
func TestMergesOfAWeek(t *testing.T) {
	const week = 7 * 24 * 60
	for _, size := range []int64{100, 4 << 10} {
		r := &replica{log: &Log{Watermark: week, Segments: []Segment{{}}}}
		written, most := int64(0), 0
		add := func(p tail.Piece) {
			r.add(stretch{ends: []pieceEnd{{}}, pieces: []tail.Piece{p}})
			written, most = written+p.Size, max(most, len(r.Pieces))
		}
		for offset := range uint64(week) {
			add(tail.Piece{From: offset, Next: offset + 1, Size: size})
			if m, due := r.merge(math.MaxInt64); due {
				add(tail.Piece{From: m.from, Next: m.next, Size: m.size, Level: m.level})
			}
		}
		if most > 45 || written > 3*week*size {
			t.Errorf("pieces of %d bytes: up to %d at once, and %d bytes written", size, most, written)
		}
	}
}

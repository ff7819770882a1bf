package backup

import (
	"math"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// TestMergeReads counts the bytes that the merge policy reads during the life of a segment.
func TestMergeReads(t *testing.T) {
	for _, size := range []int64{100, 100 << 10, 110 << 10, 4 << 20} {
		for _, rounds := range []uint64{30, 60, 256, 1440} {
			r := &replica{log: &Log{Watermark: rounds, Segments: []Segment{{}}}}
			add := func(p tail.Piece) { r.add(stretch{ends: []pieceEnd{{}}, pieces: []tail.Piece{p}}) }
			var read int64
			for offset := range rounds {
				add(tail.Piece{From: offset, Next: offset + 1, Size: size})
				if m, due := r.merge(math.MaxInt64); due {
					read += m.size
					add(tail.Piece{From: m.from, Next: m.next, Size: m.size, Level: m.level})
				}
			}

			counted := float64(read) / float64(size*int64(rounds))
			most := float64(MergeReads(Growth{Rate: float64(size) / 60, RollInterval: time.Duration(rounds) * time.Minute}, time.Minute))
			if counted > most || counted < most/2 {
				t.Errorf("%d pieces of %d bytes are read %.2f times, and the forecast is %.0f", rounds, size, counted, most)
			}
		}
	}
}

package fetch

import "testing"

// Each byte is taken once, in any order of the reads, and scattered reads need bounded memory.
func TestSpans(t *testing.T) {
	s := Spans{{0, 100}}
	for _, step := range []struct{ lo, hi, want int64 }{
		{20, 30, 10}, {0, 10, 10}, {90, 110, 10}, {25, 35, 5}, {20, 35, 0}, {5, 50, 25}, {0, 100, 40}, {0, 100, 0},
	} {
		if got := s.Take(step.lo, step.hi); got != step.want {
			t.Errorf("%+v takes %d and leaves %v", step, got, s)
		}
	}
	s = Spans{{0, 1000}}
	for off := int64(1); off < 100; off += 2 {
		s.Take(off, off+1)
	}
	if len(s) > maxSpans || s.Take(100, 1000) != 900 {
		t.Errorf("scattered reads leave %v", s)
	}
}

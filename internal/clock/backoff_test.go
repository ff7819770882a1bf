package clock

import (
	"math"
	"testing"
	"time"
)

func TestBackoff(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		first, limit time.Duration
		n            int
		want         time.Duration
	}{
		{s, 5 * s, 0, s},
		{s, 5 * s, 2, 4 * s},
		{s, 5 * s, 3, 5 * s},
		{s, 5 * s, 1000, 5 * s},
		{s, math.MaxInt64, 40, math.MaxInt64},
		{5 * s, s, 0, s},
		{s, -s, 3, -s},
	} {
		if got := Backoff(c.first, c.limit, c.n); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

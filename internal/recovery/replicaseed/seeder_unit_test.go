package replicaseed

import (
	"testing"
	"time"
)

// No period has more waiting than the limit, however the waits are spread.
func TestBudget(t *testing.T) {
	b := budget{limit: 10 * time.Second, period: time.Minute}
	start := time.Now()
	at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
	b.spend(at(0), at(6))
	b.spend(at(30), at(34))
	for _, c := range [][2]int{{34, 0}, {60, 0}, {63, 3}, {70, 6}, {94, 10}} {
		if got := b.deadline(at(c[0])); !got.Equal(at(c[0] + c[1])) {
			t.Errorf("at second %d, %v are left; want %d s", c[0], got.Sub(at(c[0])), c[1])
		}
	}
}

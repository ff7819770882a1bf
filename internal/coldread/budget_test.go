package coldread

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestBudget checks that a thread's reads share its budget, and that the budget recovers in the time
// between them.
func TestBudget(t *testing.T) {
	// In ms: the time after the previous read ended, the size of the budget, and how much of it is left.
	type read struct{ after, size, want, waits time.Duration }
	for what, reads := range map[string][]read{
		"one":               {{0, 300, 300, 300}, {0, 300, 0, 0}, {299, 300, 0, 0}, {1, 300, 300, 0}},
		"many":              {{0, 300, 300, 100}, {0, 300, 200, 100}, {0, 300, 100, 100}, {0, 300, 0, 0}, {300, 300, 300, 0}},
		"with time between": {{0, 300, 300, 200}, {50, 300, 150, 100}, {100, 300, 150, 100}, {1000, 300, 300, 0}},
		"served soon":       {{0, 300, 300, 5}, {5, 300, 300, 5}, {5, 300, 300, 5}, {5, 300, 300, 5}},
		"a larger budget":   {{0, 150, 150, 150}, {50, 150, 0, 0}, {0, 300, 200, 200}, {299, 150, 0, 0}, {1, 150, 150, 0}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var b budgets
			for i, read := range reads {
				time.Sleep(read.after * time.Millisecond)
				left, end := b.begin(1, read.size*time.Millisecond)
				if left != read.want*time.Millisecond {
					t.Errorf("%s, read %d: %v is left, want %v", what, i, left, read.want*time.Millisecond)
				}
				time.Sleep(read.waits * time.Millisecond)
				end()
			}
			if left, _ := b.begin(2, time.Second); left != time.Second {
				t.Errorf("%s: another thread has %v left", what, left)
			}
		})
	}
}

// TestBudgetOfParallelReads checks that the time for which a thread's reads wait concurrently counts
// once, and that it counts before they end.
func TestBudgetOfParallelReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 300 * time.Millisecond
		var b budgets
		_, endFirst := b.begin(1, size)
		time.Sleep(100 * time.Millisecond)
		left, endSecond := b.begin(1, size)
		time.Sleep(50 * time.Millisecond)
		endFirst()
		endSecond()
		if after, _ := b.begin(1, size); left != 200*time.Millisecond || after != 150*time.Millisecond {
			t.Errorf("%v is left during the first read, and %v after both", left, after)
		}
	})
}

// TestBudgetsAreForgotten checks that memory use does not grow with each thread that has ever read.
func TestBudgetsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b budgets
		for tid := range uint32(10 * maxBudgets) {
			_, end := b.begin(tid, 300*time.Millisecond)
			time.Sleep(100 * time.Millisecond)
			end()
			time.Sleep(time.Second)
		}
		if n := len(b.byThread); n > maxBudgets {
			t.Errorf("%d threads are remembered", n)
		}
	})
}

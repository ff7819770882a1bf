//go:build ci

package volume

import (
	"fmt"
	"slices"
	"testing"
)

// A fork removes only what it has created, wherever a crash interrupts it. The released versions
// refuse its disk before anything else on it changes.
func TestFork(t *testing.T) {
	for _, group := range []string{"", "c"} {
		var steps []string
		for i := -1; i < len(steps); i++ {
			runInBubble(t, fmt.Sprint(group, i), func(t *testing.T) {
				original, fork := staging(t, group)
				before := original.keysWithPrefix("p")
				take := func() {
					fork.do(fork.v.Owner.Take(t.Context(), false))
					if group != "" { // Renew would take the same steps in a goroutine that the crash does not end
						fork.do(renew(fork))
					}
				}
				if i < 0 {
					fork.step = func(s string) { steps = append(steps, s) }
					take()
					fork.step = nil
				} else {
					fork.crashAt(i, take)
					fork.reopen()
				}
				decided := i < 0 || i >= slices.Index(steps, "fork:decide:done")
				if err := fork.v.Owner.Check(t.Context()); (err == nil) != decided {
					t.Fatalf("decided is %v, but the mount gets %v", decided, err)
				}
				fork.do(forkAndRenew(fork))
				checkFork(original, fork, before)
			})
		}
	}
}

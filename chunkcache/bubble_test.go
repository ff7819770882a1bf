package chunkcache

import (
	"testing"
	"testing/synctest"
	"time"
)

// bubble runs test in a synctest bubble, which newFixture requires. The bubble's clock advances
// only while every goroutine is blocked, so no timer expires because the machine is slow, and
// synctest.Wait returns when all background work has finished or is blocked.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, test)
}

// runInBubble is t.Run with a bubble for the subtest. A bubble cannot contain subtests.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { bubble(t, test) })
}

// inBubble reports whether the caller runs in a bubble, whose clock starts in the year 2000.
func inBubble() bool { return time.Now().Year() < 2020 }

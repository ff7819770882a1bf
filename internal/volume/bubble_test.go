package volume

import (
	"testing"
	"testing/synctest"
	"time"
)

// bubble runs test in a synctest bubble, which newWorld requires. The bubble's clock advances only
// while every goroutine is blocked, so no timeout or backoff expires because the machine is slow,
// and synctest.Wait returns when all background work has finished or is blocked.
//
// The clock starts in the year 2000, so the timestamps of files are always in the future. A test
// that needs a file of a certain age sets the file's timestamps.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, test)
}

// runInBubble is t.Run with a bubble for the subtest. A bubble cannot contain subtests.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { bubble(t, test) })
}

// inBubble reports whether the caller runs in a bubble. No test advances the clock by decades.
func inBubble() bool { return time.Now().Year() < 2020 }

// newWorld returns a world with the given number of segments. It must be called in a bubble.
func newWorld(t *testing.T, segments int) *world {
	t.Helper()
	if !inBubble() {
		t.Fatal("newWorld needs a synctest bubble: use bubble or runInBubble, or else newRealTimeWorld")
	}
	return buildWorld(t, segments)
}

// newRealTimeWorld is newWorld for a test that cannot run in a bubble, for the given reason. Such a
// test polls only with package wait, and asserts no upper bound on elapsed time.
func newRealTimeWorld(t *testing.T, segments int, reason string) *world {
	t.Helper()
	if inBubble() {
		t.Fatalf("this test cannot run in a synctest bubble: %s", reason)
	}
	return buildWorld(t, segments)
}

// elapsed is a duration that is over although the clock stands still. Zero would select a default.
const elapsed = -time.Nanosecond

// needsUnmount is the reason why tests that mount a file system run in real time.
const needsUnmount = "unmounting waits for the kernel"

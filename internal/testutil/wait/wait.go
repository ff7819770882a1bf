// Package wait polls for a condition in tests that cannot wait for an event: tests of real
// processes, mounts and servers. Code that can run in a synctest bubble uses synctest.Wait instead.
//
// All waits share one timeout. The timeout only ends a test that would otherwise hang, so it is far
// longer than any wait should take, and no test may use it to assert that something is fast.
package wait

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"
)

// ScaleVariable names the environment variable that multiplies Timeout, for example 10 on an
// emulated machine, or 0.1 to see a failure sooner.
const ScaleVariable = "TIERFS_TEST_TIMEOUT_SCALE"

// ErrTimeout reports that a condition did not become true in time.
var ErrTimeout = errors.New("timed out")

const (
	unscaledTimeout = 3 * time.Minute
	minInterval     = time.Millisecond
	maxInterval     = 100 * time.Millisecond
)

// Timeout returns how long a test waits for something that must happen. It panics if ScaleVariable
// is set to anything but a positive number.
func Timeout() time.Duration {
	text := os.Getenv(ScaleVariable)
	if text == "" {
		return unscaledTimeout
	}
	scale, err := strconv.ParseFloat(text, 64)
	if err != nil || !(scale > 0 && scale <= 1e6) {
		panic(fmt.Sprintf("%s=%q: set it to a positive number, such as 2 or 0.5", ScaleVariable, text))
	}
	return time.Duration(scale * float64(unscaledTimeout))
}

// Eventually polls done until it returns true, and fails the test after Timeout. what describes the
// condition. Like t.Fatal, Eventually must be called from the test's goroutine.
func Eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	// The test's context is not used, because it is already canceled when cleanup functions run.
	err := Until(context.Background(), func() (bool, error) { return done(), nil })
	if err != nil {
		t.Fatalf("waiting for %s: %v", what, err)
	}
}

// Until is Eventually for callers that need an error. It polls done until done returns true or an
// error, ctx ends, or Timeout passes.
func Until(ctx context.Context, done func() (bool, error)) error {
	err := Within(ctx, Timeout(), done)
	if errors.Is(err, ErrTimeout) {
		return fmt.Errorf("%w (%s scales the timeout)", err, ScaleVariable)
	}
	return err
}

// Within is Until with another limit. Use it only where the limit is the promise under test, or
// where the product waits on purpose and the limit is that delay plus Timeout.
//
// The pause between two checks is a tenth of the time waited so far, between 1 and 100 ms. Within
// that range it is at least as long as the last check, so expensive checks leave CPU time for the
// work that they wait for.
func Within(ctx context.Context, limit time.Duration, done func() (bool, error)) error {
	start := time.Now()
	for {
		waited := time.Since(start) // before the check, so that a slow check gets another try
		if ok, err := done(); ok || err != nil {
			return err
		}
		if waited >= limit {
			return fmt.Errorf("%w after %v", ErrTimeout, limit)
		}
		check := time.Since(start) - waited
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(min(max(waited/10, check, minInterval), maxInterval)):
		}
	}
}

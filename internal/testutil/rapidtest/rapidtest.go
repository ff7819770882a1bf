// Package rapidtest sets the number of checks and the seed in property tests that use rapid.
package rapidtest

import (
	"flag"
	"strconv"
	"testing"
)

// Checks makes rapid run n checks until the test ends, unless the rapid.checks flag is already set.
func Checks(t *testing.T, n string) {
	t.Helper()
	checks := flag.Lookup("rapid.checks")
	before := checks.Value.String()
	if before != checks.DefValue {
		return
	}
	t.Cleanup(func() { _ = flag.Set(checks.Name, before) })
	if err := flag.Set(checks.Name, n); err != nil {
		t.Fatal(err)
	}
}

// AdvanceSeed makes the next call of rapid.Check draw other cases than the previous one, which it
// would repeat if the seed is fixed. The seed is restored when the test ends.
func AdvanceSeed(t *testing.T) {
	t.Helper()
	seed := flag.Lookup("rapid.seed")
	before := seed.Value.String()
	n, err := strconv.ParseUint(before, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	if n == 0 { // each call has a random seed
		return
	}

	const stride = 1 << 32 // the checks of one call use the seeds that follow its own
	t.Cleanup(func() { _ = flag.Set(seed.Name, before) })
	if err := flag.Set(seed.Name, strconv.FormatUint(n+stride, 10)); err != nil {
		t.Fatal(err)
	}
}

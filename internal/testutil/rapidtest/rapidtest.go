// Package rapidtest sets the number of checks in property tests that use rapid.
package rapidtest

import (
	"flag"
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

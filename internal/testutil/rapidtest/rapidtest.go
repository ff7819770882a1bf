// Package rapidtest sets how long rapid's tests are. It exists for tests.
package rapidtest

import (
	"flag"
	"testing"
)

// Checks has rapid make n checks until the test ends, unless somebody has said how many there are
// to be.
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

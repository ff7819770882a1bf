// Package seedtest gives randomized tests their seeds. The seeds are the same in every run, unless
// the environment variable TIERFS_TEST_SEED selects others. `make soak` sets it to a fresh number.
package seedtest

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

const variable = "TIERFS_TEST_SEED"

// Base returns the number from which all seeds of this run derive. It is 0 by default.
func Base(t testing.TB) uint64 {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return 0
	}
	base, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s must be a whole number: %v", variable, err)
	}
	return base
}

// Seed returns the seed of a test, which depends on the test's name. If the test fails, its log says
// how to get the same seed again.
func Seed(t testing.TB) uint64 {
	t.Helper()
	base := Base(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat these cases, set %s=%d", variable, base)
		}
	})
	name := fnv.New64a()
	name.Write([]byte(t.Name()))
	return name.Sum64() + base
}

// Rand returns a generator with the test's [Seed]. It is not safe for concurrent use.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(Seed(t), 0))
}

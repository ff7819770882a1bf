//go:build ci

package segments

import "testing"

// TestCrash interrupts each operation before and after each of its durable steps, and reopens the
// volume. Every segment must be complete and correct, and after the grace period the store must
// have exactly the referenced objects.
func TestCrash(t *testing.T) {
	for _, op := range append(operations(), mutations()...) {
		t.Run(op.name, func(t *testing.T) { crashEverywhere(t, op, func(t *testing.T) *world { return newWorld(t, 3) }) })
	}
}

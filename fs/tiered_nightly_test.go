//go:build nightly

package fs

import "testing"

// TestModelWithEvictions runs the model while segments are constantly uploaded and evicted, both
// between and during operations, and while the server is occasionally replaced.
func TestModelWithEvictions(t *testing.T) {
	modelWithEvictions(t, func(t *testing.T) *tieredMount { return tieredTest(t) })
}

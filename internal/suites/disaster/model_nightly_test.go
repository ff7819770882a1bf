//go:build nightly

package disaster

import (
	"testing"
)

func TestDisasters(t *testing.T) { runSeeds(t, *seedCount, func(*world) {}) }

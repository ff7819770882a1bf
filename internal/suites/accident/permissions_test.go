//go:build system && nightly

package accident

import (
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// TestPermissionAccidents has the plans of the enumeration that need root.
func TestPermissionAccidents(t *testing.T) {
	simulate(t, slices.DeleteFunc(Enumerate(seedtest.Base(t)), func(p Plan) bool { return !p.NeedsRoot() }), *twice)
}

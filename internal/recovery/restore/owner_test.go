//go:build system

package restore

import (
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
)

// After a restore that seeds no segment, a volume with shared segments continues to share.
func TestContinuesSharing(t *testing.T) {
	o := sharedRestored(t)
	o.Older = true
	mustRun(t, o)
	if id, _, err := backing.IdentityOf(o.Root); err != nil || !id.Shares {
		t.Errorf("%+v, %v", id, err)
	}
}

//go:build system

package restore

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/internal/format/backing"
)

// After a restore that seeds no segment, a volume with shared segments continues to share, and
// versions without sharing refuse it.
func TestContinuesSharing(t *testing.T) {
	o := sharedRestored(t)
	o.Older = true
	mustRun(t, o)
	if id, _, err := backing.IdentityOf(o.Root); err != nil || !id.Shares {
		t.Errorf("%+v, %v", id, err)
	}
	if version, err := backing.ReadFormat(open(t, fmt.Sprintf("/proc/self/fd/%d/%s", o.Root, backing.StateDir))); version != backing.SharedFormat {
		t.Errorf("form %d, %v", version, err)
	}
}

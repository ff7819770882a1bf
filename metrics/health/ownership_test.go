package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
)

// A new disk and an emptied bucket are no rollback, and no other mount owns the volume.
func TestCausesOfLostOwnership(t *testing.T) {
	for why, words := range map[error]string{
		errors.Join(backing.ErrNameTaken, backing.ErrDiskReplaced): "previous disk|`tierfs take-ownership /var/lib/kafka`",
		backing.ErrNameTaken:    "belongs to another disk|a store.volume of its own",
		backing.ErrOwnerMissing: "objects were deleted|reference/recipes.md#deleted-objects",
	} {
		s := healthyStatus()
		s.Owner, s.Disowned, s.OwnerWhy, s.VolumeName = false, true, why.Error(), "kafka-1"
		p := Problems(s, now)[0]
		text := p.Problem + p.Fix
		for want := range strings.SplitSeq(words, "|") {
			if !strings.Contains(text, want) || strings.Contains(text, "--older") || strings.Contains(text, "another mount") {
				t.Errorf("%v: got %q, want %q", why, text, want)
			}
		}
	}
}

package share

import (
	"os"
	"strings"
	"testing"
)

// Volumes upload, adopt and delete the same bytes in every interleaving of their store calls, with
// a crash between any two calls. No marker is ever without its object, every volume terminates, and
// no object is left behind.
func TestEveryOrder(t *testing.T) {
	for name, r := range map[string]rules{
		"two volumes and a crash":           {rounds: []int{1, 1}, crashes: 1},
		"two volumes with claims":           {rounds: []int{1, 1}, claims: true},
		"one of two is not known":           {rounds: []int{1, 1}, alone: []int{0}, crashes: 1},
		"neither of two knows the other":    {rounds: []int{1, 1}, alone: []int{0, 1}, crashes: 1},
		"three volumes, one has it":         {rounds: []int{1, 1, 1}, begun: []int{0}, adopt: true},
		"three volumes, two have it":        {rounds: []int{1, 1, 1}, begun: []int{0, 1}},
		"a full store and a crash":          {rounds: []int{1, 1}, full: true, crashes: 1},
		"a full store, one is not known":    {rounds: []int{1, 1}, full: true, alone: []int{0}},
		"soak: a full store and three":      {rounds: []int{1, 1, 1}, begun: []int{0}, adopt: true, full: true},
		"soak: three volumes":               {rounds: []int{1, 1, 1}},
		"soak: three volumes and a crash":   {rounds: []int{1, 1, 1}, begun: []int{0}, adopt: true, crashes: 1},
		"soak: two have it, and a crash":    {rounds: []int{1, 1, 1}, begun: []int{0, 1}, crashes: 1},
		"soak: two volumes and two crashes": {rounds: []int{1, 1}, crashes: 2},
		"soak: one has it again":            {rounds: []int{2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			if strings.HasPrefix(name, "soak") && os.Getenv("TIERFS_SOAK") == "" {
				t.Skip("only with TIERFS_SOAK=1")
			}
			states, failed := explore(r)
			t.Logf("%d states", states)
			if failed != nil {
				t.Error(failed)
			}
		})
	}
}

// Plausible variants of the protocol lose data, and the exploration detects that.
func TestWrongOrders(t *testing.T) {
	for name, r := range map[string]rules{
		"the object is checked before the notices": {rounds: []int{1, 1}, headFirst: true},
		"a missing sidecar object is no notice":    {rounds: []int{1, 1}, full: true, noSidecar: true},
		"one mark for all":                         {rounds: []int{1, 1, 1, 1}, begun: []int{0, 1}, adopt: true, oneMark: true},
		"one mark for a volume":                    {rounds: []int{2, 1, 1}, begun: []int{0, 0}, adopt: true, markPerVolume: true},
		"one ref for a volume":                     {rounds: []int{2, 1}, refPerVolume: true},
	} {
		t.Run(name, func(t *testing.T) {
			states, failed := explore(r)
			if failed == nil || !strings.Contains(failed.Error(), "has lost") {
				t.Errorf("not found in %d states: %v", states, failed)
			}
		})
	}
}

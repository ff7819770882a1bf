//go:build nightly

package accident

import (
	"flag"
	"testing"

	"github.com/tierfs/tierfs/internal/suites/accident"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// The default has no common factor with the size of any table.
var every = flag.Int("every", 271, "run one in so many plans of the enumeration; TIERFS_TEST_SEED selects which")

func TestFixedPlans(t *testing.T) { runPlans(t, accident.FixedPlans()) }

func TestSampleOfTheEnumeration(t *testing.T) {
	seed := seedtest.Base(t)
	runPlans(t, accident.Sample(accident.Enumerate(seed), *every, seed))
}

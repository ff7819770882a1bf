//go:build nightly

package accident

import (
	"flag"
	"regexp"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

var (
	firstSeed = flag.Uint64("first", 0, "the first seed; TIERFS_TEST_SEED is added to it")
	seedCount = flag.Int("seeds", 300, "the number of seeds")
	match     = flag.String("match", "", "skip the seeds whose plan does not match this regular expression")
)

// maxSkipped ends the search for a plan that no seed draws.
const maxSkipped = 100_000

func TestAccidents(t *testing.T) {
	selected, err := regexp.Compile(*match)
	if err != nil {
		t.Fatal(err)
	}

	var plans []plan
	for seed, skipped := seedtest.Base(t)+*firstSeed, 0; len(plans) < *seedCount; seed++ {
		p := drawPlan(seed)
		if selected.MatchString(p.String()) {
			plans = append(plans, p)
			continue
		}
		skipped++
		if skipped == maxSkipped {
			t.Fatalf("only %d plans match %s", len(plans), selected)
		}
	}
	runPlans(t, plans)
}

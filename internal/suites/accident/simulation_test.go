package accident

import (
	"flag"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/testutil/bubble"
	"github.com/tierfs/tierfs/internal/testutil/fakeroot"
	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

var (
	verbose = flag.Bool("logs", false, "print the steps and the daemons' logs after a failure")
	twice   = flag.Bool("twice", false, "run each plan twice, and require the same steps")
)

func TestMain(m *testing.M) {
	fakeroot.Main()
	os.Exit(m.Run())
}

func TestFixedPlans(t *testing.T) { simulate(t, forAnyUser(FixedPlans()), *twice) }

// forAnyUser returns the plans that the simulation can run without root.
func forAnyUser(plans []Plan) []Plan {
	return slices.DeleteFunc(plans, func(p Plan) bool { return p.NeedsHost() || p.NeedsRoot() })
}

// slice returns the plans of the enumeration that `make test-ci` runs, and all others.
func slice(t *testing.T) (inSlice, others []Plan) {
	const step = 59 // has no common factor with the size of any table
	for i, p := range Enumerate(seedtest.Base(t)) {
		if i%step == 0 {
			inSlice = append(inSlice, p)
		} else {
			others = append(others, p)
		}
	}
	return inSlice, others
}

// simulate runs each plan as a subtest. With t.Parallel, each garbage collection would scan the stacks of
// thousands of waiting tests.
func simulate(t *testing.T, plans []Plan, repeats bool) {
	s := NewSimulation(t)
	var running sync.WaitGroup
	slots := make(chan struct{}, runtime.GOMAXPROCS(0)+1)
	for _, p := range plans {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(p.Name(), func(t *testing.T) {
				first := s.Run(t, p, *verbose)
				if repeats {
					requireSameSteps(t, first.Steps, s.Run(t, p, false).Steps)
				}
			})
		})
	}
	running.Wait()
}

func requireSameSteps(t *testing.T, first, second []string) {
	// A step begins with its time. Goroutines that draw ids in the same instant may swap them.
	ordered := func(steps []string) []string {
		lines := strings.Split(bubble.WithoutIDs(strings.Join(steps, "\x00")), "\x00")
		return append(slices.Sorted(slices.Values(lines)), "the end")
	}
	first, second = ordered(first), ordered(second)

	for i := range first {
		if first[i] != second[i] {
			t.Fatalf("two runs differ after\n%s\n\n%s\n%s", strings.Join(first[max(i-3, 0):i], "\n"), first[i], second[i])
		}
	}
}

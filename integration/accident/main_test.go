//go:build nightly

package accident

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/internal/suites/accident"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
)

var (
	binary     = flag.String("binary", "", "the tierfs to test, as binaries.ShortWaits builds it; by default that of this tree")
	concurrent = flag.Int("concurrent", 12, "the number of plans that run at the same time")
	verbose    = flag.Bool("logs", false, "print the steps and the daemons' logs after a failure")
)

func TestMain(m *testing.M) {
	kafkasim.Main()
	flag.Parse()
	status, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(status)
}

func run(m *testing.M) (status int, err error) {
	if *binary != "" {
		return m.Run(), nil
	}
	built, err := binaries.Open()
	if err != nil {
		return 0, err
	}
	defer built.Close()
	*binary, err = built.Get(context.Background(), binaries.ShortWaits)
	if err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// runPlans runs each plan as a subtest on real mounts, and compares its results with those of the simulation.
// A plan mostly waits, so more of them run at the same time than t.Parallel would allow.
func runPlans(t *testing.T, plans []accident.Plan) {
	// The simulation must not run while this process forks, because the child would have its file locks.
	simulated := make([][]string, len(plans))
	t.Run("simulated", func(t *testing.T) {
		s := accident.NewSimulation(t)
		for i, p := range plans {
			if !p.NeedsHost() {
				t.Run(p.Name(), func(t *testing.T) { simulated[i] = s.Run(t, p, *verbose).Results })
			}
		}
	})

	var running sync.WaitGroup
	slots := make(chan struct{}, *concurrent)
	for i, p := range plans {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run("mounted/"+p.Name(), func(t *testing.T) {
				results := accident.Run(t, newHost(t), p, *verbose).Results
				if !slices.Equal(results, simulated[i]) {
					t.Errorf("%s: the results are %q on mounts, and %q in the simulation", p, results, simulated[i])
				}
			})
		})
	}
	running.Wait()
}

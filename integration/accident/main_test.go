//go:build system

package accident

import (
	"context"
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/integration/internal/kafkasim"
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

// runPlans runs each plan as a subtest. A plan mostly waits, so more of them run at the same time
// than t.Parallel would allow.
func runPlans(t *testing.T, plans []plan) {
	var running sync.WaitGroup
	slots := make(chan struct{}, *concurrent)
	for _, p := range plans {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed=", p.seed), func(t *testing.T) { newWorld(t, p).run() })
		})
	}
	running.Wait()
}

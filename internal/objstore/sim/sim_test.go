package sim_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The simulated store passes the same contract suite as the real ones.
func TestStore(t *testing.T) {
	storetest.Run(t, "sim", func(testing.TB) objstore.Store { return sim.New(sim.Options{}) })
}

// The simulated store passes the contract's tests of deadlines.
func TestDeadlines(t *testing.T) {
	storetest.Deadlines(t, func(testing.TB) objstore.Store { return sim.New(sim.Options{}) })
}

package daemon

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/recovery/check"
)

func TestInconclusiveRecoveryTestKeepsRisk(t *testing.T) {
	risks := &riskTracker{log: slog.New(slog.DiscardHandler)}
	tester := recoveryTester{settings: &liveSettings{initial: &config.Config{}}, risks: risks}
	failure := errors.New("an object is missing")
	for i, step := range []struct {
		result error
		risk   bool
	}{
		{failure, false}, {check.ErrNotChecked, false}, {failure, false}, {failure, true},
		{check.ErrNotChecked, true}, {errPostponed, true}, {nil, false},
		{failure, false}, {failure, true}, {errNoSamples, false},
	} {
		tester.record(0, step.result)
		if risks.has(recoveryFails) != step.risk {
			t.Errorf("step %d (%v): want the risk: %t", i, step.result, step.risk)
		}
	}
}

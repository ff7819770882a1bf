package attach

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPlanFileIsPrivate(t *testing.T) {
	plan := must(Generate(t.Context(), newCluster(t, 1, 1).target(), newLostCluster(t).options(t))).Plan
	name := filepath.Join(t.TempDir(), "plan.json")
	must(0, WritePlan(name, plan))
	if mode := must(os.Stat(name)).Mode(); mode != 0o600 {
		t.Errorf("the plan has the mode %v", mode)
	}
}

package supervisor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The supervisor is exempt from the OOM killer, and a daemon does not keep the inherited exemption.
// A directory stands in for /proc, because lowering a real score needs CAP_SYS_RESOURCE.
func TestOOMScores(t *testing.T) {
	proc := t.TempDir()
	file := filepath.Join(proc, oomScoreFile)
	want := func(score string) {
		t.Helper()
		got, err := os.ReadFile(file)
		check(t, err)
		if string(got) != score {
			t.Errorf("the score is %q, want %q", got, score)
		}
	}
	check(t, os.WriteFile(file, []byte("500\n"), 0o600))
	check(t, endOOMExemption(proc))
	want("500\n")
	check(t, exemptFromOOM(proc))
	want("-1000")
	check(t, endOOMExemption(proc))
	want("-900")
}

// With its default policy, systemd would stop the whole unit after an OOM kill of the daemon.
func TestUnitSurvivesOOMKill(t *testing.T) {
	unit, err := os.ReadFile("../../../packaging/systemd/tierfs@.service")
	check(t, err)
	if !strings.Contains(string(unit), "\nOOMPolicy=continue\n") {
		t.Error("the unit lacks OOMPolicy=continue")
	}
}

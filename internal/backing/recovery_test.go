package backing

import (
	"os"
	"path/filepath"
	"testing"
)

const (
	recoveryPoints   = "recovery-point-offset-checkpoint"
	noRecoveryPoints = "0\n0\n"
	savedPoints      = "0\n1\nt 0 1000000\n"
)

// A failed startup of Kafka on the unmounted backing directory does not cause a log recovery from
// offset 0. A checkpoint that the broker wrote itself is preserved.
func TestRecoveryPoints(t *testing.T) {
	w := newTree(t)
	w.do(Guard(w.root, "tierfs"))
	for _, c := range []struct {
		now, want string
		returned  bool
	}{
		{noRecoveryPoints, savedPoints, true},
		{"0\n1\nt 0 5\n", "0\n1\nt 0 5\n", false},
	} {
		w.write(recoveryPoints, savedPoints)
		w.do(SaveRecoveryPoints(w.root))
		w.write(recoveryPoints, c.now)
		restored, err := RestoreRecoveryPoints(w.root)
		b, readErr := os.ReadFile(filepath.Join(w.path, recoveryPoints))
		if restored != c.returned || err != nil || readErr != nil || string(b) != c.want {
			t.Errorf("%q became %q: %v, %v", c.now, b, restored, err)
		}
		w.write(recoveryPoints, noRecoveryPoints) // from now on, the broker has written this content
		if restored, err := RestoreRecoveryPoints(w.root); restored || err != nil {
			t.Errorf("again: %v, %v", restored, err)
		}
	}
}

//go:build ci

package volume

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestTraces runs each operation under strace. It compares the system calls that write to the disk,
// and the store requests between them, with the golden files in testdata/traces. `go test
// -tags system,ci -run TestTraces -update` rewrites these files, which must then be reviewed
// against the durable steps. The rules of checkTrace apply whatever the files contain.
func TestTraces(t *testing.T) {
	if os.Getenv(traceEnv) != "" {
		traceChild(t)
		return
	}
	traces := strace(t)
	for _, op := range tracedOperations() {
		t.Run(op.name, func(t *testing.T) {
			trace, ok := traces[op.name]
			if !ok {
				t.Fatal("the child did not run it")
			}
			for _, problem := range checkTrace(trace, op.found) {
				t.Error(problem)
			}
			golden(t, filepath.Join(traceDir, strings.ReplaceAll(op.name, " ", "-")+".txt"), trace.String())
		})
	}
	t.Run("no others", func(t *testing.T) {
		files, err := os.ReadDir(traceDir)
		if err != nil || len(files) != len(tracedOperations()) {
			t.Errorf("%d golden files of %d operations, %v", len(files), len(tracedOperations()), err)
		}
	})
}

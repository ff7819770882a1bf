//go:build system

package kernels

import (
	"os"
	"testing"
)

// kernelsVar is the directory with the kernels to test on, as scripts/kernels.sh makes it. Without
// it TestKernels is skipped.
const kernelsVar = "TIERFS_KERNELS"

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	check(t, err)
	check(t, os.WriteFile(to, data, 0o755))
}

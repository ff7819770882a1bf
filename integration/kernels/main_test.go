//go:build system

package kernels

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/binaries"
	"github.com/tierfs/tierfs/internal/testutil/kafkasim"
)

// Variables with which TestKernels starts this binary in a virtual machine.
const (
	binaryVar = "TIERFS_KERNELS_BINARY" // the tierfs to test; it is compiled if the variable is not set
	killsVar  = "TIERFS_KERNELS_KILLS"  // how often each test kills the daemon
	// emulatedVar is set in a machine whose processor is emulated.
	emulatedVar = "TIERFS_KERNELS_EMULATED"
	// groupKillVar makes an OOM kill end all processes of the cgroup, as the kubelet does. That needs
	// cgroup v2, and tierfs needs CAP_SYS_RESOURCE to survive it.
	groupKillVar = "TIERFS_KERNELS_GROUP_KILL"
)

// binary is the path of the tierfs under test. TestMain sets it.
var binary string

func TestMain(m *testing.M) {
	kafkasim.Main()
	os.Exit(buildAndRun(m))
}

func buildAndRun(m *testing.M) int {
	if binary = os.Getenv(binaryVar); binary != "" {
		return m.Run()
	}
	built, err := binaries.Open()
	if err == nil {
		defer built.Close()
		binary, err = built.Get(context.Background(), binaries.CrashPoints)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

func kills(t *testing.T) int {
	t.Helper()
	value := os.Getenv(killsVar)
	if value == "" {
		return 5
	}
	n, err := strconv.Atoi(value)
	check(t, err)
	return n
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

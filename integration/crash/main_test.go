//go:build system

package crash

import (
	"context"
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/integration/internal/binaries"
)

// tierfs is the daemon with its crash points, built once by TestMain.
var tierfs string

func TestMain(m *testing.M) {
	built, err := binaries.Open()
	if err == nil {
		tierfs, err = built.Get(context.Background(), binaries.CrashPoints)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(status int) {
		_ = built.Close()
		os.Exit(status)
	}))
}

// rounds is how often each point is killed at.
func rounds() int {
	if os.Getenv("TIERFS_SOAK") != "" {
		return 20
	}
	return 1
}

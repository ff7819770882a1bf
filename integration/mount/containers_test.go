//go:build nightly

package mount

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestContainers runs tierfs and a broker in separate containers, with the mount propagation of
// Docker and Kubernetes. It covers a killed daemon, a restart of either container, the termination
// of a pod, and a mount that the host provides to a container. It verifies the guarantees of
// docs/kubernetes.md#docker.
func TestContainers(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout())
	defer cancel()
	cmd := serial.Unshare(ctx, "", "bash", "testdata/containers.sh", t.TempDir(), fixture.Binary, fmt.Sprintf("%.0f", wait.Timeout().Seconds()))
	// the command stops its own children
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "passed\n") {
		t.Errorf("%v\n%s", err, out)
	}
}

package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// TestContainers has tierfs and a broker in containers of their own, with mounts as Docker and
// Kubernetes pass them on: a killed daemon, a restart of either container, and the end of a pod.
// The host, too, can mount for a container. docs/containers.md promises what is seen here.
func TestContainers(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Timeout())
	defer cancel()
	cmd := serial.Unshare(ctx, "", "bash", "testdata/containers.sh", t.TempDir(), binary, fmt.Sprintf("%.0f", wait.Timeout().Seconds()))
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) } // it ends what it has started
	cmd.WaitDelay = 10 * time.Second
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "passed\n") {
		t.Errorf("%v\n%s", err, out)
	}
}

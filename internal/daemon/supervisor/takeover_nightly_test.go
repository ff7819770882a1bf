//go:build nightly

package supervisor

import (
	"testing"

	"golang.org/x/sys/unix"
)

// A stopped supervisor counts as lost when its queue is full. It is killed when another supervisor
// replaces it.
func TestStoppedSupervisorIsReplaced(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	check(t, r.cmd.Process.Signal(unix.SIGSTOP))
	for d.request("kind") == "process" {
		d.request("put x 1")
	}
	d.request("lost")
	d.request("adopt")
	if got := r.exit(); got != -1 {
		t.Errorf("the stopped supervisor ended with %d, and was not killed", got)
	}
	pid := r.pidOf(d)
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want("binary x", "names")
	d.request("ready")
	d.request("stopping")
	d.request("exit 0")
	waitFor(t, pid)
}

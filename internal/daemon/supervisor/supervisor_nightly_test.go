//go:build nightly

package supervisor

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Each successor of a killed daemon gets the latest descriptor of each name, and none
// that was dropped.
func TestRestartWithAllDescriptors(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{Files: []string{"source", "lock"}})
	d := r.next()
	d.want("process", "kind")
	d.want("binary lock source", "names")
	d.request("ready")
	d.request("put table one")
	d.request("put table two")
	d.request("put gone x")
	d.request("drop gone")
	d.request("drop never")
	for range 3 {
		d.kill(unix.SIGKILL)
		d = r.next()
		d.want(strconv.Itoa(r.cmd.Process.Pid), "holder")
		d.want("binary lock source table", "names")
		d.want("two", "get table")
		d.want("none", "get gone")
		d.want("file source", "get source")
		d.request("ready")
	}
	d.request("stopping")
	d.request("exit 7")
	if got := r.exit(); got != 7 {
		t.Errorf("exit status %d, want 7", got)
	}
}

// Put and Drop take effect for the next daemon even if the process is killed right after they
// return.
func TestPutThenDeath(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{Role: "child:rounds"})
	if got := r.exit(); got != 42 {
		t.Errorf("exit status %d, want 42", got)
	}
	if got := strings.Count(r.output(), "the daemon died; starting a replacement"); got != rounds {
		t.Errorf("%d deaths, want %d", got, rounds)
	}
}

// A hung daemon is aborted and prints its stacks, a daemon that ignores SIGABRT is killed, and both
// are replaced. TestPolicy covers the timing.
func TestHungDaemonIsReplaced(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{Role: "child:hang", Hang: time.Second})
	if got := r.exit(); got != 42 {
		t.Errorf("exit status %d, want 42", got)
	}
	for _, text := range []string{"the daemon is unresponsive", "SIGABRT: abort", "status=137"} {
		if !strings.Contains(r.output(), text) {
			t.Errorf("the output lacks %q", text)
		}
	}
}

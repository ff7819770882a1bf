//go:build system

package supervisor

import (
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The supervisor forwards the daemon's state to the service manager that started it, and READY=1
// only once.
func TestOuterNotify(t *testing.T) {
	t.Parallel()
	address := filepath.Join(t.TempDir(), "notify")
	systemd := startSystemd(t, address)
	r := startRig(t, plan{Notify: address})
	d := r.next()
	d.request("ready")
	d.kill(unix.SIGKILL)
	d = r.next()
	d.request("ready")
	d.request("beat")
	d.request("stopping")
	d.request("exit 0")
	r.exit()
	systemd.waitForMessage(t, "STOPPING=1")
	systemd.mu.Lock()
	defer systemd.mu.Unlock()
	if got := strings.Join(systemd.received, " "); got != "READY=1 WATCHDOG=1 STOPPING=1" {
		t.Errorf("the service manager heard %s", got)
	}
}

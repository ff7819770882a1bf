//go:build system

package kernels

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/serial"
	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// unitsDir has the units that users install.
const unitsDir = "../../packaging/systemd"

// firstDirect is the first systemd that restarts a service without restarting its dependent units.
const firstDirect = 257

// version is that of the systemd below root.
func version(t *testing.T, root string) int {
	t.Helper()
	out, err := exec.Command("chroot", root, "systemctl", "--version").Output()
	if err != nil {
		t.Fatalf("systemctl --version in %s: %v", root, err)
	}
	var v int
	_, err = fmt.Sscanf(string(out), "systemd %d", &v)
	check(t, err)
	return v
}

// copyUnits returns a directory with the units for a version of systemd, and stubs for the rest of
// the system. It changes only the log destination and shortens the watchdog timeout.
func copyUnits(t *testing.T, version int) string {
	t.Helper()
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/units")))
	check(t, os.CopyFS(dir, os.DirFS(unitsDir)))
	late, early := filepath.Join(dir, "tierfs@.service.d/systemd-257.conf"), filepath.Join(dir, "kafka.service.d/before-systemd-257.conf")
	if version >= firstDirect {
		check(t, os.Remove(early))
		replace(t, late, "WatchdogSec=30", "WatchdogSec=3")
	} else {
		check(t, os.Remove(late))
	}
	replace(t, filepath.Join(dir, "tierfs@.service"), "[Service]", "[Service]\nStandardOutput=append:/trial/log\nStandardError=append:/trial/log")
	return dir
}

func replace(t *testing.T, path, from, to string) {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	check(t, os.WriteFile(path, []byte(strings.Replace(string(text), from, to, 1)), 0o644))
}

// bootSystemd runs the systemd of a file system in namespaces and a cgroup of its own, until it ends.
func bootSystemd(t *testing.T, root, work, units string, timeout time.Duration) {
	t.Helper()
	group := makeGroup(t)
	script := `echo $$ >"$0/cgroup.procs" && exec unshare --mount --pid --cgroup --net --uts --ipc --fork --kill-child bash testdata/boot.sh "$@"`
	cmd := serial.Unshare(t.Context(), "", "bash", "-c", script, group, root, work, units, binary)
	cmd.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	check(t, cmd.Start())
	limit := time.AfterFunc(timeout, func() { _ = cmd.Process.Kill() })
	defer limit.Stop()
	err := cmd.Wait()
	// A reboot ends the first process of a namespace by SIGHUP, switching off by SIGINT. unshare
	// then ends itself by the same signal.
	if status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != unix.SIGHUP && status.Signal() != unix.SIGINT {
		t.Errorf("systemd ended with %v\n%s", err, out.Bytes())
	}
}

// makeGroup makes a cgroup (version 2) and removes it when the test ends.
func makeGroup(t *testing.T) string {
	t.Helper()
	for _, top := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var fs unix.Statfs_t
		if unix.Statfs(top, &fs) != nil || fs.Type != unix.CGROUP2_SUPER_MAGIC {
			continue
		}
		group, err := os.MkdirTemp(top, "tierfs-test-")
		if err != nil {
			t.Skipf("no control groups can be made: %v", err)
		}
		t.Cleanup(func() { check(t, removeGroup(group)) })
		return group
	}
	t.Skip("control groups of version 2 are not mounted")
	return ""
}

// removeGroup removes a cgroup and its descendants once their processes have exited.
func removeGroup(group string) error {
	below, _ := filepath.Glob(group + "/*/cgroup.procs")
	for _, procs := range below {
		if err := removeGroup(filepath.Dir(procs)); err != nil {
			return err
		}
	}
	var err error
	if wait.Until(context.Background(), func() (bool, error) {
		err = unix.Rmdir(group)
		return err == nil || errors.Is(err, unix.ENOENT), nil
	}) != nil {
		return fmt.Errorf("remove %s: %w", group, err)
	}
	return nil
}

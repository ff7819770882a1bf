//go:build system

package supervisor

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/testutil/wait"
)

// pidOf returns the process id of a daemon's supervisor, which is killed at the end of the test.
func (r *rig) pidOf(d *tester) int {
	r.t.Helper()
	pid, err := strconv.Atoi(d.request("holder"))
	check(r.t, err)
	r.t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGKILL) }) // usually it has ended
	return pid
}

func waitFor(t *testing.T, pid int) {
	t.Helper()
	fd, err := unix.PidfdOpen(pid, 0)
	if err == unix.ESRCH {
		return
	}
	check(t, err)
	defer closeFD(fd)
	if !waitExit(fd, wait.Timeout()) {
		t.Fatalf("process %d does not end", pid)
	}
}

// copyOfBinary returns the path of a copy of this program.
func (r *rig) copyOfBinary() string {
	r.t.Helper()
	content, err := os.ReadFile("/proc/self/exe")
	check(r.t, err)
	return r.executable("copy", content)
}

// garbage returns the path of a file that cannot be executed.
func (r *rig) garbage() string {
	r.t.Helper()
	return r.executable("garbage", []byte("no program"))
}

// executable writes a file and returns its path. No other test forks meanwhile, because its child
// would have the file open for writing until it executes its own program, and the file could not be
// executed until then (ETXTBSY).
func (r *rig) executable(name string, content []byte) string {
	r.t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	path := filepath.Join(r.plan.Dir, name)
	check(r.t, os.WriteFile(path, content, 0o700))
	return path
}

// A daemon outlives its supervisor and starts a new supervisor, which gets all descriptors and
// restarts the daemon in turn.
func TestSupervisorDies(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{Files: []string{"source"}, Hang: time.Minute})
	d := r.next()
	d.request("ready")
	d.request("put a 1")
	check(t, r.cmd.Process.Kill())
	r.exit()
	d.request("lost")
	d.want("none", "kind")
	d.want("0", "holder")
	d.request("put b 2") // not an error without a supervisor; the next supervisor gets the descriptor
	d.request("drop a")
	d.request("beat")
	before := ""
	for range 3 {
		d.request("adopt")
		d.want("process", "kind")
		d.want("30s", "every")
		if now := d.request("fds"); before != "" && now != before {
			t.Errorf("%s descriptors are open, before there were %s", now, before)
		} else {
			before = now
		}
		pid := r.pidOf(d)
		check(t, unix.Kill(pid, unix.SIGKILL))
		d.request("lost")
		waitFor(t, pid)
	}
	d.request("adopt")
	d.request("put c 3")
	pid := r.pidOf(d)
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want(strconv.Itoa(pid), "holder")
	d.want("b binary c source", "names")
	d.want("2", "get b")
	d.request("ready")
	check(t, unix.Kill(pid, unix.SIGTERM))
	d.want("terminated", "signal")
	d.request("stopping")
	d.request("exit 0")
	waitFor(t, pid)
}

// After STOPPING=1 an adopted daemon is not restarted, and its supervisor exits too.
func TestAdoptedDaemonStops(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.request("adopt") // replaces a running supervisor
	if got := r.exit(); got != -1 {
		t.Errorf("the supervisor of before ended with %d, and was not killed", got)
	}
	pid := r.pidOf(d)
	d.request("stopping")
	d.send("adopt")
	if got := d.read(); got != "error "+ErrStopping.Error() {
		t.Errorf("adopt: %s", got)
	}
	d.request("exit 5")
	waitFor(t, pid)
	r.waitForLog(`msg="the daemon exited" status=0`)
	r.none(100 * time.Millisecond)
}

// A daemon that is killed while it is adopted is replaced by its new supervisor.
func TestAdoptWhileDying(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.send("adopt")
	r.waitForLog("took over as the supervisor")
	d.kill(unix.SIGKILL)
	d = r.next()
	d.request("ready")
	pid := r.pidOf(d)
	d.request("stopping")
	d.request("exit 0")
	waitFor(t, pid)
}

// A new supervisor that dies at once is an error that leaks no descriptor, and a later attempt can
// succeed.
func TestAdoptFails(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.request("open binary %s", "/bin/true")
	fds := d.request("fds")
	for range 2 {
		d.send("adopt")
		if got := d.read(); got != `error start a supervisor: the new supervisor died or sent the unexpected response ""` {
			t.Errorf("adopt: %s", got)
		}
	}
	d.want("none", "kind")
	d.request("open binary %s", "/proc/self/exe")
	d.request("adopt")
	d.want("process", "kind")
	d.want(fds, "fds")
	pid := r.pidOf(d)
	d.request("stopping")
	d.request("exit 0")
	waitFor(t, pid)
}

// An upgrade in place keeps process id, supervisor and descriptors, and later restarts use the new
// binary.
func TestExec(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{Files: []string{"source"}, Hang: time.Minute})
	d := r.next()
	d.request("ready")
	d.request("put table 1")
	pid, copied, fds := d.pid, r.copyOfBinary(), ""
	for range 3 {
		d.send("exec %s", copied)
		d = r.next()
		if d.pid != pid {
			t.Errorf("pid %d, before it was %d", d.pid, pid)
		}
		d.want(copied, "exe")
		d.want("process", "kind")
		d.want("30s", "every")
		d.want(strconv.Itoa(r.cmd.Process.Pid), "holder")
		d.want("binary source table", "names")
		d.want("1", "get table")
		d.request("ready")
		if now := d.request("fds"); fds != "" && now != fds {
			t.Errorf("%s descriptors are open, before there were %s", now, fds)
		} else {
			fds = now
		}
	}
	d.request("put table 2")
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want(copied, "exe")
	d.want("2", "get table")
	d.request("ready")
	d.request("stopping")
	d.request("exit 0")
	if got := r.exit(); got != 0 {
		t.Errorf("exit status %d, want 0", got)
	}
}

// After a failed exec the daemon, its descriptors and the kept binary are as before.
func TestExecFails(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.request("put table 1")
	exe := d.request("exe")
	fds, inherited := d.request("fds"), d.request("inherited")
	d.send("exec %s", r.garbage())
	if got := d.read(); got != "error execute the new binary: exec format error" {
		t.Errorf("exec: %s", got)
	}
	d.want(fds, "fds")
	d.want("process", "kind")
	d.want(inherited, "inherited")
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want(exe, "exe")
	d.want("1", "get table")
	d.request("ready")
}

// If a new program dies before it is ready, the supervisor starts the old program.
func TestExecOfCrashingBinary(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	exe, copied := d.request("exe"), r.copyOfBinary()
	d.send("exec %s", copied)
	d = r.next()
	d.want(copied, "exe")
	d.request("exit 3")
	d = r.next()
	d.want(exe, "exe")
	d.request("ready")
	r.waitForLog("rolling back to the previous binary")
}

// A binary that was put runs at the next start. If it dies before it is ready, the old one is used
// again.
func TestPutOfCrashingBinary(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	exe := d.request("exe")
	d.request("open binary %s", r.garbage())
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want(exe, "exe")
	r.waitForLog("rolling back to the previous binary")
	d.request("ready")
	copied := r.copyOfBinary()
	d.request("open binary %s", copied)
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want(copied, "exe")
	d.request("ready")
	d.kill(unix.SIGKILL)
	r.next().want(copied, "exe")
}

// After an exec, a daemon still watches the supervisor that it started earlier.
func TestExecAfterAdopt(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.request("adopt")
	pid := r.pidOf(d)
	d.send("exec /proc/self/exe")
	d = r.next()
	d.want(strconv.Itoa(pid), "holder")
	d.request("ready")
	check(t, unix.Kill(pid, unix.SIGKILL))
	d.request("lost")
	waitFor(t, pid)
	d.request("adopt")
	pid = r.pidOf(d)
	d.request("stopping")
	d.request("exit 0")
	waitFor(t, pid)
}

// Without a supervisor Exec fails, because the mount would end if the new program died.
func TestExecWithoutSupervisor(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	check(t, r.cmd.Process.Kill())
	r.exit()
	d.request("lost")
	d.send("exec %s", r.copyOfBinary())
	if got := d.read(); got != "error there is no supervisor" {
		t.Errorf("exec: %s", got)
	}
	d.want("none", "kind")
	d.request("exit 0")
}

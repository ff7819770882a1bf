//go:build system

package supervisor

import (
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A first daemon that exits before it is ready is not restarted, and the supervisor exits with its
// status.
func TestDeathBeforeFirstReady(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	r.next().request("exit 3")
	if got := r.exit(); got != 3 {
		t.Errorf("exit status %d, want 3", got)
	}
}

// A daemon that is killed after STOPPING=1 is not replaced, and the supervisor's exit status names
// the signal.
func TestDeathWhileStopping(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.request("stopping")
	d.kill(unix.SIGKILL)
	if got := r.exit(); got != 128+9 {
		t.Errorf("exit status %d, want 137", got)
	}
}

// The supervisor gives up, and logs that, after maxFailures consecutive daemons that never became
// ready.
func TestGiveUp(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	begin := time.Now()
	d.kill(unix.SIGKILL)
	for range maxFailures {
		r.next().request("exit 4")
	}
	if got := r.exit(); got != 4 {
		t.Errorf("exit status %d, want 4", got)
	}
	if took := time.Since(begin); took < 1500*time.Millisecond {
		t.Errorf("%d starts within %v", maxFailures, took)
	}
	if !strings.Contains(r.output(), ErrGaveUp.Error()) {
		t.Error("it does not say that it gave up")
	}
}

// A supervisor that cannot start a daemon for want of descriptors tries again, and does not give up.
func TestRetryWithoutFreeDescriptors(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	var limit unix.Rlimit
	check(t, unix.Prlimit(r.cmd.Process.Pid, unix.RLIMIT_NOFILE, nil, &limit))
	check(t, unix.Prlimit(r.cmd.Process.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: limit.Max}, nil))
	d.kill(unix.SIGKILL)
	r.waitForLog("cannot start the daemon; retrying")
	check(t, unix.Prlimit(r.cmd.Process.Pid, unix.RLIMIT_NOFILE, &limit, nil))
	r.next().request("ready")
}

// SIGTERM, SIGINT and SIGHUP to the supervisor each reach the daemon exactly once.
func TestSignalsAreForwarded(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	for sig, name := range map[unix.Signal]string{unix.SIGTERM: "terminated", unix.SIGINT: "interrupt", unix.SIGHUP: "hangup"} {
		check(t, r.cmd.Process.Signal(sig))
		d.want(name, "signal")
	}
	time.Sleep(2 * signalDelay) // a signal that also ends the context must arrive only once
	d.want("0", "pending")
	d.request("stopping")
	d.request("exit 0")
	if got := r.exit(); got != 0 {
		t.Errorf("exit status %d, want 0", got)
	}
}

// When the supervisor's context ends, the daemon gets SIGTERM.
func TestEndOfContextIsForwarded(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	check(t, r.cmd.Process.Signal(unix.SIGUSR1))
	d.want("terminated", "signal")
	d.request("stopping")
	d.request("exit 0")
	if got := r.exit(); got != 0 {
		t.Errorf("exit status %d, want 0", got)
	}
}

// While a restarted daemon is not ready, the first signal waits and a second one is forwarded at once.
func TestSignalsWaitForReady(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.kill(unix.SIGKILL)
	d = r.next()
	check(t, r.cmd.Process.Signal(unix.SIGTERM))
	r.waitForLog("queued a signal for the next daemon")
	if strings.Contains(r.output(), "forwarding a signal") {
		t.Error("the signal went to a daemon that was not ready")
	}
	d.request("exit 1") // before the signal was forwarded: the next daemon gets it
	d = r.next()
	check(t, r.cmd.Process.Signal(unix.SIGINT))
	d.want("interrupt", "signal")
	d.request("ready")
	d.want("terminated", "signal")
}

// While a daemon floods its supervisor with invalid messages, the supervisor still does its work,
// and logs few lines.
func TestFlood(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	before := r.descriptors(d)
	d.request("flood")
	r.waitForLog("sent an invalid message")
	r.hangUp(d)
	d.request("ready")
	d.kill(unix.SIGKILL)
	d = r.next()
	d.request("ready")
	if after := r.descriptors(d); after != before {
		t.Errorf("%d descriptors are open, before there were %d", after, before)
	}
	if n := strings.Count(r.output(), "sent an invalid message"); n > 10 {
		t.Errorf("%d lines in the log", n)
	}
}

// Malformed messages neither terminate the supervisor nor change its stored descriptors.
func TestBadMessages(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	for _, raw := range []string{"", "x", "FDSTORE=1|FDNAME=x", "FDSTOREREMOVE=1", "FDSTOREREMOVE=1|FDNAME=binary", strings.Repeat("y", maxMessage-10)} {
		d.request("raw %s", raw)
	}
	d.request("put table x")
	d.kill(unix.SIGKILL)
	d = r.next()
	d.want("binary table", "names")
}

// No daemon is started while a thread of the previous daemon still exists.
func TestNeverTwoDaemons(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	unblock := blockExit(t, d.pid)
	d.kill(unix.SIGKILL)
	r.none(2 * time.Second)
	unblock()
	r.next().request("ready")
}

// A daemon is an I/O flusher and is protected from the OOM killer if the supervisor has the
// permission to set that. Otherwise the log has a warning.
func TestWhatADaemonInherits(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	score, err := os.ReadFile("/proc/self/oom_score_adj")
	check(t, err)
	want := "false " + strings.TrimSpace(string(score))
	if mayUseResources(t) {
		want = "true -900"
	}
	d.want(want+" /dev/null true", "flags")
	d.request("ready")
	d.request("stopping")
	d.request("exit 0")
	r.exit()
	if logged := strings.Contains(r.output(), "cannot set PR_SET_IO_FLUSHER"); logged == mayUseResources(t) {
		t.Errorf("the supervisor says that cannot set PR_SET_IO_FLUSHER: %v", logged)
	}
}

// mayUseResources reports whether this process has CAP_SYS_RESOURCE.
func mayUseResources(t *testing.T) bool {
	t.Helper()
	b, err := os.ReadFile("/proc/self/status")
	check(t, err)
	_, rest, _ := strings.Cut(string(b), "CapEff:\t")
	line, _, _ := strings.Cut(rest, "\n")
	caps, err := strconv.ParseUint(line, 16, 64)
	check(t, err)
	return caps&(1<<unix.CAP_SYS_RESOURCE) != 0
}

// Replacing descriptors and restarting daemons leaks no descriptors in the supervisor or the
// daemon.
func TestNoDescriptorLeaks(t *testing.T) {
	t.Parallel()
	r := startRig(t, plan{})
	d := r.next()
	d.request("ready")
	d.request("put table x")
	d.request("put other x")
	d.kill(unix.SIGKILL) // when the next one runs, the supervisor has handled all messages
	d = r.next()
	d.request("ready")
	ofSupervisor, daemon := r.descriptors(d), d.request("fds")
	for i := range 20 {
		d.request("put table %d", i)
		d.request("get table")
		d.request("drop other")
		d.request("put other %d", i)
	}
	d.want(daemon, "fds")
	for range 10 {
		d.kill(unix.SIGKILL)
		d = r.next()
		d.request("ready")
		d.want(daemon, "fds")
	}
	if after := r.descriptors(d); after != ofSupervisor {
		t.Errorf("the supervisor has %d descriptors open, before it had %d", after, ofSupervisor)
	}
}

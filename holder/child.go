package holder

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// oomScore makes the kernel kill almost any other process first when memory is short: without the daemon, all users of the mount hang.
const oomScore = "-900"

// signalDelay is how long after the end of the context a signal may arrive that caused it.
const signalDelay = 50 * time.Millisecond

// prepare sets limits that the daemon inherits. If the kernel refuses them, the mount works, but is less safe when memory or descriptors are short.
func (s *supervisor) prepare() {
	if err := os.WriteFile("/proc/self/oom_score_adj", []byte(oomScore), 0); err != nil {
		s.warnWhenReady("cannot lower the OOM score", err)
	}
	if _, err := RaiseFileLimit(); err != nil {
		s.warnWhenReady("cannot raise the open file limit", err)
	}
}

// warnWhenReady logs a warning as soon as a daemon is ready. If the first one refuses to start, its reason is then the only line.
func (s *supervisor) warnWhenReady(what string, err error) {
	if s.policy.everReady {
		s.log.Warn(what, "err", err)
		return
	}
	s.delayedWarnings = append(s.delayedWarnings, func() { s.log.Warn(what, "err", err) })
}

// start starts the daemon with all kept descriptors.
func (s *supervisor) start() error {
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer closeFD(theirs)
	env := append(withoutVariables(s.opt.Env), "HOLDER_PID="+strconv.Itoa(os.Getpid()))
	if s.opt.Hang > 0 {
		env = append(env, watchdogVar(s.opt.Hang))
	}
	// The daemon gets its own process group: Ctrl-C reaches only the supervisor, which forwards it.
	attr := &syscall.SysProcAttr{Setpgid: true}
	pid, pidfd, err := spawn(s.kept, map[string]int{nameHolder: theirs}, s.opt.Args, env, attr, func(err error) {
		if !s.ioFlusherRefused {
			s.warnWhenReady("cannot set PR_SET_IO_FLUSHER", err)
		}
		s.ioFlusherRefused = true
	})
	if err != nil {
		closeFD(ours)
		return err
	}
	s.pid, s.pidfd, s.sock = pid, pidfd, ours
	s.observe(event{kind: started})
	s.log.Debug("started the daemon", "pid", pid, "descriptors", len(s.kept))
	return nil
}

func watchdogVar(limit time.Duration) string {
	return "WATCHDOG_USEC=" + strconv.FormatInt(limit.Microseconds(), 10)
}

// spawn executes the kept binary with the descriptors of kept and more, from number 3 on. The binary is one of them, and is executed as
// /proc/self/fd/N of the child, because another file may lie at its path by now. refused is called if the kernel refuses PR_SET_IO_FLUSHER.
func spawn(kept, more map[string]int, args, env []string, attr *syscall.SysProcAttr, refused func(error)) (pid, pidfd int, err error) {
	null, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, -1, fmt.Errorf("open /dev/null: %w", err)
	}
	defer closeFD(null)
	names, files := []string{}, []uintptr{uintptr(null), 1, 2}
	for _, set := range []map[string]int{kept, more} {
		for name, fd := range set {
			names, files = append(names, name), append(files, uintptr(fd))
		}
	}
	at := slices.Index(names, Binary)
	if at < 0 {
		return 0, -1, fmt.Errorf("the descriptor store has no %s", Binary)
	}
	attr.PidFD = &pidfd
	// The flag belongs to the thread that forks. The child inherits it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	was, err := ioFlusher(true)
	if err != nil {
		refused(err)
	}
	pid, err = syscall.ForkExec("/proc/self/fd/"+strconv.Itoa(3+at), args, &syscall.ProcAttr{
		Env: append(env, listenEnv(names, nil)...), Files: files, Sys: attr,
	})
	if !was {
		_, _ = ioFlusher(false) // if the kernel refused to set the flag, it refuses this too, and nothing is to be undone
	}
	if err != nil {
		return 0, -1, fmt.Errorf("execute the stored binary: %w", err)
	}
	if pidfd < 0 { // a kernel without CLONE_PIDFD. The pid is still the child's, because nobody has reaped it
		if pidfd, err = unix.PidfdOpen(pid, 0); err != nil {
			return 0, -1, fmt.Errorf("pidfd_open: %w", err)
		}
	}
	return pid, pidfd, nil
}

// reap returns the exit status of the daemon as a shell would show it. known is false for an adopted daemon, which is no child of this process.
func (s *supervisor) reap() (status int, known bool) {
	if s.pid == 0 {
		return 1, false
	}
	return reapChild(s.pid, 0)
}

// reapChild is wait4(2) with flags for one child. known is false if the process has not ended, or is no child.
func reapChild(pid, flags int) (status int, known bool) {
	var ws unix.WaitStatus
	for {
		got, err := unix.Wait4(pid, &ws, flags, nil)
		switch {
		case err == unix.EINTR:
			continue
		case err != nil || got != pid:
			return 1, false
		case ws.Signaled():
			return 128 + int(ws.Signal()), true
		}
		return ws.ExitStatus(), true
	}
}

// closeDaemon closes the descriptors of a daemon that has ended.
func (s *supervisor) closeDaemon() {
	closeFD(s.pidfd)
	closeFD(s.sock)
	s.pid, s.pidfd, s.sock = 0, -1, -1
}

// listen wakes the loop of Supervise for each signal and for the end of ctx. stop ends that.
func (s *supervisor) listen(ctx context.Context) (stop func()) {
	caught := make(chan os.Signal, cap(s.signals))
	signal.Notify(caught, unix.SIGTERM, unix.SIGINT)
	if !signal.Ignored(unix.SIGHUP) { // nohup(1) makes it ignored
		signal.Notify(caught, unix.SIGHUP)
	}
	// SIGPIPE would end this process when nobody reads its log any more. Nobody reads this channel: it only replaces the default action.
	pipe := make(chan os.Signal, 1)
	signal.Notify(pipe, unix.SIGPIPE)
	quit := make(chan struct{})
	var wait sync.WaitGroup
	wait.Go(func() { s.collectSignals(ctx, caught, quit) })
	return func() {
		signal.Stop(caught)
		signal.Stop(pipe)
		close(quit)
		wait.Wait()
	}
}

// collectSignals queues the caught signals, and a SIGTERM for the end of ctx, unless a signal has caused that end.
func (s *supervisor) collectSignals(ctx context.Context, caught <-chan os.Signal, quit <-chan struct{}) {
	ended, asked := ctx.Done(), false
	var signalDue <-chan time.Time
	for {
		sig := unix.SIGTERM
		select {
		case got := <-caught:
			sig = got.(syscall.Signal)
			asked = asked || sig != unix.SIGHUP
		case <-ended:
			ended, signalDue = nil, time.After(signalDelay)
			continue
		case <-signalDue:
			if asked {
				continue
			}
		case <-quit:
			return
		}
		select {
		case s.signals <- sig:
		default: // the queue is full of signals, so that one more changes nothing
		}
		_, _ = unix.Write(s.wake, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // an error means that the counter is not 0, so that the loop wakes anyway
	}
}

// forward sends the queued signals to the daemon. While a new daemon starts again after a death, the first signal is kept until that one is ready: it
// may not handle signals yet, and would die. A second signal is sent at once, because somebody insists.
func (s *supervisor) forward() {
	for {
		select {
		case sig := <-s.signals:
			if s.policy.everReady && !s.policy.ready && (s.pidfd < 0 || len(s.keptSignals) == 0) {
				s.keepSignal(sig)
				continue
			}
			s.signal(sig)
		default:
			return
		}
	}
}

// keepSignal keeps a signal until the next daemon is ready.
func (s *supervisor) keepSignal(sig syscall.Signal) {
	if !slices.Contains(s.keptSignals, sig) {
		s.log.Info("queued a signal for the next daemon", "signal", sig.String())
		s.keptSignals = append(s.keptSignals, sig)
	}
}

func (s *supervisor) signal(sig syscall.Signal) {
	s.observe(event{kind: signalSent, signal: sig})
	s.log.Debug("forwarding a signal to the daemon", "signal", sig.String())
	if err := unix.PidfdSendSignal(s.pidfd, sig, nil, 0); err != nil {
		s.log.Warn("cannot forward a signal to the daemon", "signal", sig.String(), "err", err)
	}
}

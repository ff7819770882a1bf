package supervisor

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

// signalDelay is how long to wait, after the context has ended, for a signal that may have caused
// the cancellation.
const signalDelay = 50 * time.Millisecond

// prepare sets the OOM score, and the open file limit, which the daemon inherits. If the kernel
// rejects them, the mount works, but is less safe when memory or descriptors run short.
func (s *supervisor) prepare() {
	if err := exemptFromOOM("/proc/self"); err != nil {
		s.warnWhenReady("cannot lower the OOM score; if memory runs out, the kernel may kill the supervisor together with the daemon", err)
	}
	if _, err := RaiseFileLimit(); err != nil {
		s.warnWhenReady("cannot raise the open file limit", err)
	}
}

// warnWhenReady logs a warning as soon as a daemon is ready. The delay ensures that if the first
// daemon refuses to start, its reason is the only line of output.
func (s *supervisor) warnWhenReady(what string, err error) {
	if s.policy.everReady {
		s.log.Warn(what, "err", err)
		return
	}
	s.delayedWarnings = append(s.delayedWarnings, func() { s.log.Warn(what, "err", err) })
}

// start starts the daemon with all stored descriptors.
func (s *supervisor) start() error {
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer closeFD(theirs)
	env := append(withoutProtocolVars(s.opt.Env), "HOLDER_PID="+strconv.Itoa(os.Getpid()))
	if s.opt.Hang > 0 {
		env = append(env, watchdogVar(s.opt.Hang))
	}
	// The daemon gets its own process group: Ctrl-C reaches only the supervisor, which forwards it.
	attr := &syscall.SysProcAttr{Setpgid: true}
	pid, pidfd, err := spawn(s.kept, map[string]int{nameSupervisor: theirs}, s.opt.Args, env, attr, func(err error) {
		if !s.ioFlusherRefused {
			s.warnWhenReady("cannot set PR_SET_IO_FLUSHER", err)
		}
		s.ioFlusherRefused = true
	})
	if err != nil {
		closeFD(ours)
		return err
	}
	if err := endOOMExemption("/proc/" + strconv.Itoa(pid)); err != nil {
		s.warnWhenReady("cannot set the daemon's OOM score", err)
	}
	s.pid = pid
	s.pidfd = pidfd
	s.sock = ours
	s.observe(event{kind: started})
	s.log.Debug("started the daemon", "pid", pid, "descriptors", len(s.kept))
	return nil
}

func watchdogVar(limit time.Duration) string {
	return "WATCHDOG_USEC=" + strconv.FormatInt(limit.Microseconds(), 10)
}

// spawn executes the stored binary and passes it the descriptors in kept and more, numbered from 3.
// The binary is one of these descriptors. It is executed as the child's /proc/self/fd/N, because
// the file at its path may have been replaced. refused is called if the kernel rejects
// PR_SET_IO_FLUSHER.
func spawn(kept, more map[string]int, args, env []string, attr *syscall.SysProcAttr, refused func(error)) (pid, pidfd int, err error) {
	null, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, -1, fmt.Errorf("open /dev/null: %w", err)
	}
	defer closeFD(null)
	names := []string{}
	files := []uintptr{uintptr(null), 1, 2}
	for _, set := range []map[string]int{kept, more} {
		for name, fd := range set {
			names = append(names, name)
			files = append(files, uintptr(fd))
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
		_, _ = ioFlusher(false) // fails only if setting the flag failed too
	}
	if err != nil {
		return 0, -1, fmt.Errorf("execute the stored binary: %w", err)
	}
	if pidfd < 0 { // no CLONE_PIDFD; the pid is still valid, because the child has not been reaped
		if pidfd, err = unix.PidfdOpen(pid, 0); err != nil {
			return 0, -1, fmt.Errorf("pidfd_open: %w", err)
		}
	}
	return pid, pidfd, nil
}

// reap returns the exit status of the daemon as a shell would show it. known is false for an
// adopted daemon, which is not a child of this process.
func (s *supervisor) reap() (status int, known bool) {
	if s.pid == 0 {
		return 1, false
	}
	return reapChild(s.pid, 0)
}

// reapChild calls wait4(2) with flags for one child. known is false if the process has not exited,
// or is not a child.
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

// closeDaemon closes the descriptors of a daemon that has exited.
func (s *supervisor) closeDaemon() {
	closeFD(s.pidfd)
	closeFD(s.sock)
	s.pid = 0
	s.pidfd = -1
	s.sock = -1
}

// listen wakes the loop of Supervise for each signal and when ctx ends, until stop is called.
func (s *supervisor) listen(ctx context.Context) (stop func()) {
	caught := make(chan os.Signal, cap(s.signals))
	signal.Notify(caught, unix.SIGTERM, unix.SIGINT)
	if !signal.Ignored(unix.SIGHUP) { // nohup(1) ignores SIGHUP
		signal.Notify(caught, unix.SIGHUP)
	}
	// SIGPIPE would terminate this process if the reader of its log exited. The channel is never
	// read; it only overrides the default action.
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

// collectSignals queues the caught signals. It also queues a SIGTERM when ctx ends, unless a signal
// has caused the cancellation.
func (s *supervisor) collectSignals(ctx context.Context, caught <-chan os.Signal, quit <-chan struct{}) {
	ended := ctx.Done()
	signaled := false
	var signalDue <-chan time.Time
	for {
		sig := unix.SIGTERM
		select {
		case got := <-caught:
			sig = got.(syscall.Signal)
			signaled = signaled || sig != unix.SIGHUP
		case <-ended:
			ended = nil
			signalDue = time.After(signalDelay)
			continue
		case <-signalDue:
			if signaled {
				continue
			}
		case <-quit:
			return
		}
		select {
		case s.signals <- sig:
		default: // the queue is full, so one more signal makes no difference
		}
		// an error means that the counter is not 0, so the loop wakes anyway
		_, _ = unix.Write(s.wake, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	}
}

// forward sends the queued signals to the daemon. While a replacement daemon is starting, the first
// signal is deferred until that daemon is ready, because the daemon may not handle signals yet and
// would die. A second signal is sent immediately, because the operator insists.
func (s *supervisor) forward() {
	for {
		select {
		case sig := <-s.signals:
			if s.policy.everReady && !s.policy.ready && (s.pidfd < 0 || len(s.deferredSignals) == 0) {
				s.deferSignal(sig)
				continue
			}
			s.signal(sig)
		default:
			return
		}
	}
}

// deferSignal queues a signal until the next daemon is ready.
func (s *supervisor) deferSignal(sig syscall.Signal) {
	if !slices.Contains(s.deferredSignals, sig) {
		s.log.Info("queued a signal for the next daemon", "signal", sig.String())
		s.deferredSignals = append(s.deferredSignals, sig)
	}
}

func (s *supervisor) signal(sig syscall.Signal) {
	s.observe(event{kind: signalSent, signal: sig})
	s.log.Debug("forwarding a signal to the daemon", "signal", sig.String())
	if err := unix.PidfdSendSignal(s.pidfd, sig, nil, 0); err != nil {
		s.log.Warn("cannot forward a signal to the daemon", "signal", sig.String(), "err", err)
	}
}

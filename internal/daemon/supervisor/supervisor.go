package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// messageBatch is how many messages the supervisor handles before it checks for other events.
const messageBatch = 64

// ErrGaveUp means that the daemon died too often before it was ready.
var ErrGaveUp = errors.New("the daemon cannot be started")

// Options are the options of Supervise.
type Options struct {
	Binary *os.File            // the daemon's program; stored under the name Binary
	Args   []string            // the daemon's arguments, with the program's name first
	Env    []string            // the daemon's environment; an outer supervisor's variables are removed
	Files  map[string]*os.File // descriptors to store initially, by name
	// Notify is the outer NOTIFY_SOCKET, to which the daemon's READY, STOPPING and WATCHDOG
	// messages are forwarded. It is "" if there is none.
	Notify string
	// Hang is the watchdog timeout. A ready daemon is killed after this time without a message, and
	// a restarted daemon that is not yet ready after 10 times as long. 0 disables the watchdog.
	Hang time.Duration
	Log  *slog.Logger

	adopted *adopted // see Inherit
}

// adopted contains the descriptors that a process inherits to become the supervisor of a running
// daemon.
type adopted struct {
	daemon, sock int // a pidfd, and the supervisor's end of the socket
	kept         map[string]int
}

// Inherit returns the Options for a process that [Keeper.Adopt] has started. They contain the
// daemon and the stored descriptors, and the caller adds Args, Env, Hang and Log. Inherit unsets
// the environment variables that Keeper.Adopt has set.
func Inherit(getenv func(string) string) (Options, error) {
	fds, err := inherited(getenv)
	if err != nil {
		return Options{}, err
	}
	if err := unsetProtocolVars(); err != nil {
		return Options{}, err
	}
	daemon, ok := fds[nameDaemon]
	sock, ok2 := fds[nameSupervisor]
	if !ok || !ok2 {
		return Options{}, errors.New("no daemon to adopt was passed")
	}
	delete(fds, nameDaemon)
	delete(fds, nameSupervisor)
	return Options{adopted: &adopted{daemon: daemon, sock: sock, kept: fds}}, nil
}

// Supervise runs the daemon until the daemon exits deliberately or cannot be started. It returns
// the exit status, which is 128 plus the signal's number if a signal terminated the daemon. It
// forwards SIGTERM, SIGINT and SIGHUP to the daemon, and sends the daemon a SIGTERM when ctx ends,
// unless a signal has caused the cancellation.
//
// If the first daemon dies before it is ready, it is not restarted. Any later death leads to a
// restart, immediately if the daemon was ready, and otherwise with exponential backoff. After 5
// consecutive daemons that never became ready, Supervise returns ErrGaveUp. If the binary was
// replaced and the new binary dies before it is ready, Supervise rolls back to the old binary. A
// start that fails for lack of memory or descriptors does not count, and is retried.
//
// Supervise takes ownership of the open files in Options. It never blocks on the daemon. When it
// returns, all stored descriptors are closed, and closing the FUSE device ends the mount.
func Supervise(ctx context.Context, opt Options) (status int, err error) {
	s, err := newSupervisor(opt)
	if err != nil {
		return 1, err
	}
	defer s.close()
	stop := s.listen(ctx)
	defer stop()
	s.prepare()
	if opt.adopted != nil {
		s.adopt()
	} else if err := s.start(); err != nil {
		return 1, err
	}
	for {
		if err := s.wait(); err != nil {
			return 1, err
		}
		done, status, err := s.step()
		if done || err != nil {
			return status, err
		}
	}
}

// A supervisor is the state of Supervise. Only the goroutine of Supervise uses it, except for
// signals and wake.
type supervisor struct {
	opt  Options
	log  *slog.Logger
	kept map[string]int
	buf  []byte

	pid    int  // the daemon's pid; 0 if there is no daemon, or it is not a child of this process
	pidfd  int  // -1 if there is none
	sock   int  // to the daemon; -1 if there is none
	exited bool // the daemon has exited, and handleExit must be called

	policy         policy // changed only by observe
	previousBinary int    // the binary of the last ready daemon if it has been replaced; otherwise -1

	badMessageLog    rate.Sometimes
	ioFlusherRefused bool     // the kernel rejects PR_SET_IO_FLUSHER, and that was logged
	delayedWarnings  []func() // logged when the first daemon is ready

	signals         chan syscall.Signal
	wake            int              // eventfd, for signals
	deferredSignals []syscall.Signal // sent when the next daemon is ready
}

// unstartedSupervisor returns a supervisor that owns no descriptors yet.
func unstartedSupervisor(opt Options) *supervisor {
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	return &supervisor{
		opt: opt, log: opt.Log, kept: map[string]int{}, buf: make([]byte, maxMessage+1), policy: policy{hang: opt.Hang},
		pidfd: -1, sock: -1, previousBinary: -1, wake: -1, signals: make(chan syscall.Signal, 16),
		badMessageLog: rate.Sometimes{Interval: time.Second},
	}
}

func newSupervisor(opt Options) (*supervisor, error) {
	s := unstartedSupervisor(opt)
	if err := s.takeFiles(); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// takeFiles takes ownership of the descriptors in the options.
func (s *supervisor) takeFiles() (err error) {
	s.wake, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return fmt.Errorf("eventfd: %w", err)
	}
	if a := s.opt.adopted; a != nil {
		s.kept = a.kept
		s.pidfd = a.daemon
		s.sock = a.sock
	}
	for name, file := range s.opt.Files {
		if err := checkName(name); err != nil {
			return err
		}
		s.kept[name], err = takeFile(file)
		if err != nil {
			return fmt.Errorf("store descriptor %s: %w", name, err)
		}
	}
	if s.opt.Binary != nil {
		fd, err := takeFile(s.opt.Binary)
		if err != nil {
			return fmt.Errorf("store descriptor %s: %w", Binary, err)
		}
		s.keep(Binary, fd)
	}
	if _, ok := s.kept[Binary]; !ok {
		return errors.New("no binary to supervise")
	}
	return nil
}

func (s *supervisor) close() {
	s.closeDaemon()
	for _, fd := range s.kept {
		closeFD(fd)
	}
	closeFD(s.previousBinary)
	closeFD(s.wake)
}

// adopt takes over a running daemon, which is ready, and sends it the watchdog timeout.
func (s *supervisor) adopt() {
	s.observe(event{kind: tookOver})
	if err := unix.Send(s.sock, []byte(watchdogVar(s.opt.Hang)), unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL); err != nil {
		s.log.Warn("cannot send a message to the adopted daemon", "err", err)
	}
	s.log.Info("took over as the supervisor of a running daemon", "descriptors", len(s.kept))
}

// wait sleeps until there is an event, or something is due.
func (s *supervisor) wait() error {
	fds := []unix.PollFd{
		{Fd: int32(s.wake), Events: unix.POLLIN},
		{Fd: int32(s.pidfd), Events: unix.POLLIN},
		{Fd: int32(s.sock), Events: unix.POLLIN},
	}
	timeout := time.Duration(-1)
	if due := s.policy.due(); !due.IsZero() {
		timeout = max(0, time.Until(due))
	}
	if err := poll(fds, timeout); err != nil {
		return err
	}
	s.exited = fds[1].Revents != 0
	if fds[0].Revents != 0 {
		var count [8]byte
		_, _ = unix.Read(s.wake, count[:]) // an error means that the counter is 0, which is fine
	}
	return nil
}

// observe reports an event to the policy and returns the policy's decision.
func (s *supervisor) observe(e event) (d decision) {
	s.policy, d = s.policy.next(time.Now(), e)
	return d
}

// step does the work that is due. It handles messages first, because the other decisions depend on
// them.
func (s *supervisor) step() (done bool, status int, err error) {
	s.receive(messageBatch)
	if s.exited {
		s.exited = false
		if done, status, err := s.handleExit(); done {
			return done, status, err
		}
	}
	s.forward()
	switch d := s.observe(event{kind: tick}); d.action {
	case doStart:
		return s.restart()
	case doAbort:
		s.log.Error("the daemon is unresponsive; killing it", "silent", d.duration)
		s.kill(unix.SIGABRT)
	case doKill:
		s.kill(unix.SIGKILL)
	case doLogStuck:
		s.log.Error("the daemon has not fully exited: one of its threads is probably blocked in the kernel; the next daemon starts when that thread exits",
			"since", d.duration)
	}
	return false, 0, nil
}

// restart starts the next daemon. If the machine is short of memory or descriptors, the start is
// retried later, indefinitely.
func (s *supervisor) restart() (done bool, status int, err error) {
	switch err := s.start(); {
	case err == nil:
		return false, 0, nil
	case slices.ContainsFunc(transientErrors, func(e error) bool { return errors.Is(err, e) }):
		d := s.observe(event{kind: startDeferred})
		s.log.Error("cannot start the daemon; retrying", "err", err, "in", d.duration)
		return false, 0, nil
	default:
		s.log.Error("cannot start the daemon", "err", err)
		return s.failed(s.observe(event{kind: startFailed}), 1)
	}
}

// transientErrors are the errors of fork, execve and socket that may not recur on a retry.
var transientErrors = []error{unix.EAGAIN, unix.ENOMEM, unix.EMFILE, unix.ENFILE, unix.ENOBUFS}

// kill terminates the daemon with a signal.
func (s *supervisor) kill(sig unix.Signal) {
	if err := unix.PidfdSendSignal(s.pidfd, sig, nil, 0); err != nil {
		s.log.Error("cannot kill the daemon", "signal", sig.String(), "err", err)
	}
}

// handleExit is called when all threads of the daemon have exited. It handles the daemon's last
// messages first.
func (s *supervisor) handleExit() (done bool, status int, err error) {
	s.receive(-1)
	status, known := s.reap()
	s.closeDaemon()
	d := s.observe(event{kind: exited, status: status, unknown: !known})
	if d.resend != 0 {
		s.deferSignal(d.resend)
	}
	switch d.action {
	case doExit:
		if s.policy.everReady { // a daemon that refused to start has printed the reason, which stays the last line
			s.log.Info("the daemon exited", "status", d.status)
		}
		return true, d.status, nil
	case doReplace:
		s.log.Error("the daemon died; starting a replacement", "status", status)
		return false, 0, nil
	default:
		s.log.Error("the daemon died before it was ready", "status", status)
		return s.failed(d, status)
	}
}

// failed carries out doGiveUp or doBackOff for a daemon that exited with status before it was
// ready.
func (s *supervisor) failed(d decision, status int) (done bool, _ int, err error) {
	if d.action == doGiveUp {
		return true, d.status, fmt.Errorf("%w: it died %d times in a row before it was ready, the last time with status %d",
			ErrGaveUp, s.policy.failures, status)
	}
	if s.previousBinary >= 0 {
		s.log.Error("the new binary failed to start; rolling back to the previous binary")
		closeFD(s.kept[Binary])
		s.kept[Binary], s.previousBinary = s.previousBinary, -1
	}
	s.log.Info("restarting the daemon", "in", d.duration, "failures", s.policy.failures)
	return false, 0, nil
}

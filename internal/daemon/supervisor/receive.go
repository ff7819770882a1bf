package supervisor

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// receive handles up to limit pending messages from the daemon, or all of them if limit is
// negative.
func (s *supervisor) receive(limit int) {
	for n := 0; s.sock >= 0 && n != limit; n++ {
		size, fds, err := receiveMessage(s.sock, s.buf)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return
		case errors.Is(err, unix.ECONNRESET):
			// the daemon died with unread messages; this error is reported once, before the
			// remaining messages
			continue
		case errors.Is(err, errMessage):
			s.logBadMessage(err)
			continue
		case err != nil:
			s.log.Error("cannot read messages from the daemon any more", "err", err)
			s.disconnected()
			return
		case size == 0 && len(fds) == 0 && hungUp(s.sock):
			s.disconnected()
			return
		}
		m, err := parseMessage(s.buf[:size], len(fds))
		if err != nil {
			for _, fd := range fds {
				closeFD(fd)
			}
			s.logBadMessage(err)
			continue
		}
		s.handle(m, fds)
	}
}

// logBadMessage logs a message that cannot be parsed, at most once a second.
func (s *supervisor) logBadMessage(err error) {
	s.badMessageLog.Do(func() { s.log.Warn("the daemon sent an invalid message", "err", err) })
}

// disconnected closes the socket after the daemon has closed its end, usually because it is
// exiting.
func (s *supervisor) disconnected() {
	closeFD(s.sock)
	s.sock = -1
	s.observe(event{kind: socketClosed})
}

// handle processes one message.
func (s *supervisor) handle(m message, fds []int) {
	s.observe(event{kind: gotMessage})
	switch {
	case m.store:
		s.keep(m.name, fds[0])
	case m.remove:
		if fd, ok := s.kept[m.name]; ok && m.name != Binary {
			closeFD(fd)
			delete(s.kept, m.name)
		}
	}
	if m.reloading {
		s.observe(event{kind: gotReloading})
	}
	if m.ready {
		s.handleReady()
	}
	if m.stopping {
		s.observe(event{kind: gotStopping})
		s.notifyOuter("STOPPING=1")
	}
	if m.watchdog {
		s.notifyOuter("WATCHDOG=1")
	}
}

// keep takes ownership of a descriptor and stores it under name. If the descriptor replaces the
// binary of a daemon that was ready, the old binary is also kept until the new binary is ready.
func (s *supervisor) keep(name string, fd int) {
	old, ok := s.kept[name]
	s.kept[name] = fd
	switch {
	case !ok:
	case name == Binary && s.policy.everReady && s.previousBinary < 0:
		s.previousBinary = old
	default:
		closeFD(old)
	}
}

// handleReady handles READY=1 from the daemon.
func (s *supervisor) handleReady() {
	if !s.policy.everReady {
		s.notifyOuter("READY=1")
	}
	s.observe(event{kind: gotReady})
	for _, warn := range s.delayedWarnings {
		warn()
	}
	s.delayedWarnings = nil
	closeFD(s.previousBinary)
	s.previousBinary = -1
	for _, sig := range s.deferredSignals {
		s.signal(sig)
	}
	s.deferredSignals = nil
}

// notifyOuter forwards a message to the service manager that started this process. It does not
// block if the service manager is not reading.
func (s *supervisor) notifyOuter(text string) {
	if s.opt.Notify == "" {
		return
	}
	if err := (notifySocket{path: s.opt.Notify, timeout: time.Millisecond}).send(text, -1); err != nil {
		s.log.Warn("cannot notify the service manager", "message", text, "err", err)
	}
}

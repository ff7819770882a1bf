package daemon

import (
	"log/slog"
	"time"
)

const (
	unmountBackoff     = 2 * time.Second // between two unmount attempts
	unmountLogInterval = time.Minute     // between two log lines about the same process
)

// stopRequest is a request to unmount that came from a signal. It is retried until no process uses
// the mount.
type stopRequest struct {
	unmount  func() error
	log      *slog.Logger
	lastErr  string // the last error that was logged
	loggedAt time.Time
}

// try attempts to unmount. If that fails, it logs the reason, such as the process that uses the
// mount, and returns a channel that fires when it is time to retry.
func (s *stopRequest) try() (again <-chan time.Time) {
	err := s.unmount()
	if err == nil {
		return nil
	}
	if now := time.Now(); err.Error() != s.lastErr || now.Sub(s.loggedAt) >= unmountLogInterval {
		s.lastErr = err.Error()
		s.loggedAt = now
		s.log.Warn("received a stop request, but not unmounted yet; serving until no process uses the mount", "err", err)
	}
	return time.After(unmountBackoff)
}

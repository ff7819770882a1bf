package process

import (
	"log/slog"
	"time"

	"golang.org/x/time/rate"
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
	logLimit rate.Sometimes
}

// try attempts to unmount. If that fails, it logs the reason, such as the process that uses the
// mount, and returns a channel that fires when it is time to retry.
func (s *stopRequest) try() (again <-chan time.Time) {
	err := s.unmount()
	if err == nil {
		return nil
	}
	if err.Error() != s.lastErr { // another reason is logged at once
		s.lastErr = err.Error()
		s.logLimit = rate.Sometimes{Interval: unmountLogInterval}
	}
	s.logLimit.Do(func() {
		s.log.Warn("received a stop request, but not unmounted yet; serving until no process uses the mount", "err", err)
	})
	return time.After(unmountBackoff)
}

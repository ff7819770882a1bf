package daemon

import "time"

const (
	stopPause = 2 * time.Second // between two tries to unmount
	stopNews  = time.Minute     // between two log lines about the same process
)

// stopRequest is a request to end the mount, by a signal. Like a shutdown, it waits until nobody uses the mount any more.
type stopRequest struct {
	d    *daemon
	said string // who is in the way, as logged last
	at   time.Time
}

// try unmounts. If somebody uses the mount, it logs who, and returns when to try again.
func (s *stopRequest) try() (again <-chan time.Time) {
	err := s.d.Unmount()
	if err == nil {
		return nil
	}
	if now := time.Now(); err.Error() != s.said || now.Sub(s.at) >= stopNews {
		s.said, s.at = err.Error(), now
		s.d.log.Warn("received a stop request, but not unmounted yet; serving until no process uses the mount", "err", err)
	}
	return time.After(stopPause)
}

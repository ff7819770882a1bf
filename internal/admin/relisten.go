package admin

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// addressReleaseTimeout is how long an address may stay in use after its listener was closed,
// because the supervisor closes its own descriptor slightly later.
const addressReleaseTimeout = 2 * time.Second

// Relisten moves the HTTP listener to another address, or stops it if address is "". After a
// failure the listener is at the old address. A successor needs the listener's descriptor: put
// replaces the descriptor that the supervisor keeps, and drop removes it. Their errors are only
// logged, because the address has changed regardless. Relisten must be called after Serve.
func (s *Server) Relisten(address string, put func(fd int) error, drop func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || address == s.o.Listen {
		return nil
	}
	if address == "" {
		s.warn(errors.Join(s.stopPage(), drop()))
		return nil
	}
	next, err := net.Listen("tcp", address)
	// The old listener may be the user of the port.
	if errors.Is(err, syscall.EADDRINUSE) && s.monitoring != nil &&
		portOf(address) == portOf(s.monitoring.Addr().String()) {
		before := s.o.Listen
		s.warn(errors.Join(s.stopPage(), drop()))
		if next, err = listenFreed(address); err != nil {
			restored, errRestore := listenFreed(before)
			if errRestore == nil {
				s.startPage(before, restored, put)
			}
			return errors.Join(listenError(address, err), errRestore)
		}
	}
	if err != nil {
		return listenError(address, err)
	}
	s.warn(s.stopPage())
	s.startPage(address, next, put)
	return nil
}

// warn logs an error that leaves an old listener open, or a new listener unknown to the supervisor.
func (s *Server) warn(err error) {
	if err != nil {
		s.o.Log.Warn("cannot replace the HTTP listener cleanly; after a takeover it may be missing or use the old address", "err", err)
	}
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// listenFreed listens at an address that is about to be released.
func listenFreed(address string) (net.Listener, error) {
	for deadline := time.Now().Add(addressReleaseTimeout); ; time.Sleep(addressReleaseTimeout / 100) {
		l, err := net.Listen("tcp", address)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return l, err
		}
	}
}

// startPage serves the page and the metrics. s.mu must be held.
func (s *Server) startPage(address string, l net.Listener, put func(fd int) error) {
	s.o.Listen = address
	s.monitoring = l
	s.page = s.serveLimited(l, httpConnections, public(s.o))
	s.warn(lend(l.(*net.TCPListener), put))
}

// stopPage stops the server that startPage started, if any. s.mu must be held.
func (s *Server) stopPage() error {
	err := shutdown(s.page)
	s.o.Listen = ""
	s.monitoring = nil
	s.page = nil
	return err
}

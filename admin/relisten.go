package admin

import (
	"errors"
	"net"
	"syscall"
	"time"
)

// freePatience is how long an address may stay in use after its listener was closed: the holder closes its descriptor a moment later.
const freePatience = 2 * time.Second

// Relisten moves the HTTP listener to another address; "" is none. If that fails, there is one at the old address. A successor needs the listener's
// descriptor: put replaces what is kept for it, drop forgets that. An error of these is only logged, because the address is the new one all the same.
// Call it after Serve.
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
	if errors.Is(err, syscall.EADDRINUSE) && s.monitoring != nil && portOf(address) == portOf(s.monitoring.Addr().String()) { // by the old listener
		before := s.o.Listen
		s.warn(errors.Join(s.stopPage(), drop()))
		if next, err = listenFreed(address); err != nil {
			again, errAgain := listenFreed(before)
			if errAgain == nil {
				s.startPage(before, again, put)
			}
			return errors.Join(listenError(address, err), errAgain)
		}
	}
	if err != nil {
		return listenError(address, err)
	}
	s.warn(s.stopPage())
	s.startPage(address, next, put)
	return nil
}

// warn logs an error that leaves an old listener open, or a new one unknown to the holder.
func (s *Server) warn(err error) {
	if err != nil {
		s.o.Log.Warn("cannot replace the HTTP listener cleanly; after a takeover it may be missing or use the old address", "err", err)
	}
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// listenFreed listens at an address that is about to be free.
func listenFreed(address string) (net.Listener, error) {
	for deadline := time.Now().Add(freePatience); ; time.Sleep(freePatience / 100) {
		l, err := net.Listen("tcp", address)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return l, err
		}
	}
}

// startPage serves the page and the metrics. The caller holds mu.
func (s *Server) startPage(address string, l net.Listener, put func(fd int) error) {
	s.o.Listen, s.monitoring = address, l
	s.page = s.serve(l, public(s.o))
	s.warn(lend(l.(*net.TCPListener), put))
}

// stopPage ends what startPage began, if there is anything. The caller holds mu.
func (s *Server) stopPage() error {
	err := shutdown(s.page)
	s.o.Listen, s.monitoring, s.page = "", nil, nil
	return err
}

package admin

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	renewInterval = time.Second       // between two checks of the control socket
	renewGrace    = 3 * renewInterval // how long a client waits for a missing socket
)

// KeepSocket recreates the control socket if it is removed, for example by a program that cleans up
// /run. keep receives the new socket's descriptor, as with Lend. Existing connections stay open.
// KeepSocket must be called after Serve, and returns when ctx ends.
func (s *Server) KeepSocket(ctx context.Context, keep func(fd int) error) {
	path := s.control.Addr().String()
	for tick := time.Tick(renewInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		s.renewStatus()
		if _, err := os.Lstat(path); !errors.Is(err, unix.ENOENT) {
			continue
		}
		if err := s.renewSocket(path, keep); err != nil {
			s.o.Log.Warn("the control socket was removed and cannot be recreated", "path", path, "err", err)
			continue
		}
		s.o.Log.Info("the control socket was removed and has been recreated", "path", path)
	}
}

func (s *Server) renewSocket(path string, keep func(fd int) error) error {
	if err := privateDir(s.o.RunDir); err != nil {
		return err
	}
	next, err := listenAt(path)
	if err != nil {
		return err
	}
	if err := lend(next, keep); err != nil {
		return errors.Join(err, next.Close())
	}
	s.accept(s.commands, next)
	return nil
}

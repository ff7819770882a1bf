package admin

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	renewPause = time.Second    // between two looks at the control socket
	renewGrace = 3 * renewPause // how long a client waits for a socket that is missing
)

// KeepSocket makes the control socket again when somebody has removed it, as programs do that clean up /run. keep gets the descriptor of the new one, as
// from Lend. It returns when ctx ends. Call it after Serve. Whoever is connected to the old one stays so.
func (s *Server) KeepSocket(ctx context.Context, keep func(fd int) error) {
	path := s.control.Addr().String()
	for tick := time.Tick(renewPause); ; {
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
	s.answer(s.commands, next)
	return nil
}

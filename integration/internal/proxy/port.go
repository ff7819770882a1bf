package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// port is a loopback port that stays reserved for the proxy even without a listener. A socket that
// never listens is bound to it, so that connections are refused and no other process gets the port.
type port struct {
	fd   int
	addr string
}

func reserve() (*port, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("socket: %w", err)
	}
	p := &port{fd: fd}
	if err = p.bind(); err != nil {
		return nil, errors.Join(fmt.Errorf("bind: %w", err), p.close())
	}
	return p, nil
}

func (p *port) bind() error {
	if err := unix.SetsockoptInt(p.fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1); err != nil {
		return err
	}
	if err := unix.Bind(p.fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return err
	}
	name, err := unix.Getsockname(p.fd)
	if err != nil {
		return err
	}
	p.addr = fmt.Sprintf("127.0.0.1:%d", name.(*unix.SockaddrInet4).Port)
	return nil
}

func (p *port) listen() (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
		return errors.Join(failed, err)
	}}
	return config.Listen(context.Background(), "tcp4", p.addr)
}

func (p *port) close() error { return unix.Close(p.fd) }

// server listens on the port until it is closed.
type server struct {
	http  *http.Server
	ended chan struct{}
}

func serve(p *port, h http.Handler, conns *sync.WaitGroup) (*server, error) {
	l, err := p.listen()
	if err != nil {
		return nil, fmt.Errorf("proxy: %w", err)
	}
	s := &server{http: &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}, ended: make(chan struct{})}
	s.http.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew: // reported by the accepting goroutine
			conns.Add(1)
		case http.StateClosed:
			conns.Done()
		}
	}
	go func() {
		defer close(s.ended)
		_ = s.http.Serve(l) // always returns an error, and only after close
	}()
	return s, nil
}

// close closes all connections and waits for the listener to stop. It does nothing for a nil
// server.
func (s *server) close() {
	if s == nil {
		return
	}
	_ = s.http.Close() // only closes sockets, so no data is lost
	<-s.ended
}

package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/linux"
)

// Options configures a Server.
type Options struct {
	Daemon Daemon
	RunDir string // directory of the control socket: [RunDir], except in tests
	Volume string // the volume's id, for the name of the socket
	// Control and Monitoring are the listening sockets of a previous daemon, or nil to create new
	// sockets. Listen continues to use the sockets and closes these files.
	Control, Monitoring *os.File
	Listen              string // address of the HTTP listener; "" = none
	Metrics             prometheus.Gatherer
	// MayList reports whether a user could list the log directory. It must not wait for the disk.
	MayList func(linux.Peer) bool
	// Ready returns nil if the mount serves reads. /readyz calls it.
	Ready func() error
	Log   *slog.Logger
}

// Server serves the control socket and the HTTP listener.
type Server struct {
	o        Options
	control  *net.UnixListener
	commands *http.Server // serves the control socket; nil before Serve
	group    errgroup.Group
	base     context.Context    // the parent of all request contexts; nil before Serve
	cancel   context.CancelFunc // cancels base

	mu         sync.Mutex   // guards the fields below, and o.Listen
	monitoring net.Listener // nil without an HTTP listener
	page       *http.Server // serves the HTTP listener
	status     *http.Server // serves the status socket; nil if there is no such socket
	closed     bool
}

// Listen opens the sockets. Connections wait until Serve.
func Listen(o Options) (*Server, error) {
	s := &Server{o: o}
	var err error
	s.control, err = listenControl(o)
	if err != nil {
		return nil, err
	}
	if o.Listen == "" {
		return s, nil
	}
	s.monitoring, err = listenMonitoring(o)
	if err != nil {
		return nil, errors.Join(listenError(o.Listen, err), s.control.Close())
	}
	return s, nil
}

func listenMonitoring(o Options) (net.Listener, error) {
	if o.Monitoring == nil {
		return net.Listen("tcp", o.Listen)
	}
	l, err := net.FileListener(o.Monitoring)
	return l, errors.Join(err, o.Monitoring.Close())
}

// TryListen returns the error that [Listen] would return for [Options.Listen].
func TryListen(address string) error {
	if address == "" {
		return nil
	}
	l, err := listenMonitoring(Options{Listen: address})
	if err != nil {
		return listenError(address, err)
	}
	return l.Close()
}

// listenError adds a fix to the error of listening at the configured address.
func listenError(address string, err error) error {
	remedy := "choose another address"
	if errors.Is(err, syscall.EADDRINUSE) {
		remedy = "if several mounts share a settings file, give each its own address, for example with --admin-listen 127.0.0.1:9465"
	}
	return fmt.Errorf("admin.listen = %q: %w; %s", address, err, remedy)
}

func listenControl(o Options) (*net.UnixListener, error) {
	if o.Control != nil {
		return inheritSocket(o.Control)
	}
	return listenSocket(o.RunDir, o.Volume)
}

// Lend calls the functions with the descriptors of the listening sockets, which they may duplicate
// for a successor. It calls monitoring only if there is an HTTP listener. os.File.Fd cannot be used
// for this purpose, because it would make the socket blocking.
func (s *Server) Lend(control, monitoring func(fd int) error) error {
	err := lend(s.control, control)
	if tcp, ok := s.monitoring.(syscall.Conn); ok {
		err = errors.Join(err, lend(tcp, monitoring))
	}
	return err
}

func lend(c syscall.Conn, use func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	if e := raw.Control(func(fd uintptr) { err = use(int(fd)) }); e != nil {
		return e
	}
	return err
}

// Serve handles requests in the background until Close. It may be called once, after every method
// of the Daemon is usable.
func (s *Server) Serve() {
	s.base, s.cancel = context.WithCancel(context.Background())
	s.commands = s.newHTTPServer(routes(s.o.Daemon))
	s.accept(s.commands, s.control)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serveStatus()
	if s.monitoring != nil {
		s.page = s.serveLimited(s.monitoring, httpConnections, public(s.o))
	}
}

// Address returns the address of the HTTP listener, or "" if there is no listener.
func (s *Server) Address() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.monitoring == nil {
		return ""
	}
	return s.monitoring.Addr().String()
}

func (s *Server) newHTTPServer(h http.Handler) *http.Server {
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       time.Minute,
		BaseContext:       func(net.Listener) context.Context { return s.base },
		ErrorLog:          slog.NewLogLogger(s.o.Log.Handler(), slog.LevelDebug),
	}
}

// accept serves the connections of a listener in the background.
func (s *Server) accept(server *http.Server, l net.Listener) {
	s.group.Go(func() error {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("admin: %w", err)
		}
		return nil
	})
}

// closeGrace is how long Close waits for running requests.
const closeGrace = 5 * time.Second

// Close cancels running evictions and checks, waits for the other requests, and removes the
// socket.
func (s *Server) Close() error {
	if s.cancel == nil {
		return s.closeSockets()
	}
	s.cancel()
	s.mu.Lock()
	s.closed = true
	page, status := s.page, s.status
	s.mu.Unlock()
	return errors.Join(shutdown(s.commands), shutdown(page), shutdown(status), s.group.Wait())
}

// shutdown closes a server's listeners, and closes its connections once they are idle or closeGrace
// has passed.
func shutdown(server *http.Server) error {
	if server == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	if server.Shutdown(ctx) != nil {
		return server.Close()
	}
	return nil
}

// closeSockets closes the sockets if Serve was not called.
func (s *Server) closeSockets() error {
	err := s.control.Close()
	if s.monitoring != nil {
		err = errors.Join(err, s.monitoring.Close())
	}
	return err
}

// stream returns a function that sends and flushes one line. The function ignores errors, because
// the request's context ends if the client is gone.
func stream(w http.ResponseWriter) func(Line) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	flush := http.NewResponseController(w)
	return func(l Line) {
		_ = out.Encode(l)
		_ = flush.Flush()
	}
}

// respond sends the result, or the error.
func respond(w http.ResponseWriter, result any, err error) {
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, result)
}

func writeJSON(w http.ResponseWriter, v any) {
	body, err := json.Marshal(v)
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(body, '\n')) // an error means that the client is gone
}

// errorBody is the body of an error response.
type errorBody struct {
	Error string `json:"error"`
}

func writeError(w http.ResponseWriter, err error) {
	status := http.StatusInternalServerError
	switch {
	case errors.Is(err, ErrNotFound):
		status = http.StatusNotFound
	case errors.Is(err, ErrBusy):
		status = http.StatusConflict
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(errorBody{err.Error()}) // an error means that the client is gone
}

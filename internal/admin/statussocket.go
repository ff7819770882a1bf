package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// The status socket serves only GET /status, to users other than root. It has its own directory,
// because every released daemon resets the run directory to mode 0700. It is not handed over at a
// takeover, because an older successor would keep it open and never respond.

// statusDir returns the directory of the status sockets.
func statusDir(runDir string) string { return filepath.Clean(runDir) + "-status" }

// serveStatus creates or recreates the status socket. The mount works without the socket, so a
// failure is only logged. s.mu must be held.
func (s *Server) serveStatus() {
	_ = shutdown(s.status) // the server of a removed socket
	s.status = nil
	l, err := listenStatus(s.statusPath())
	if err != nil {
		s.o.Log.Warn("cannot create the status socket; `tierfs status` works only for root", "err", err)
		return
	}
	s.status = s.serveLimited(peerListener{l}, statusConnections, s.statusRoutes())
}

func (s *Server) statusPath() string { return SocketPath(statusDir(s.o.RunDir), s.Name()) }

// renewStatus creates the status socket again if it was removed.
func (s *Server) renewStatus() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := os.Lstat(s.statusPath()); errors.Is(err, fs.ErrNotExist) && s.status != nil && !s.closed {
		s.serveStatus()
	}
}

// listenStatus listens at a path that all users may connect to. An existing directory keeps its
// permissions, with which the administrator can restrict access.
func listenStatus(path string) (net.Listener, error) {
	dir := filepath.Dir(path)
	err := os.Mkdir(dir, 0o755)
	if err == nil {
		err = os.Chmod(dir, 0o755) // regardless of the umask
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	mode, err := ownDir(dir)
	if err != nil {
		return nil, err
	}
	if mode&0o022 != 0 { // another user could replace the socket
		return nil, fmt.Errorf("%s: other users can write to the directory; run `chmod go-w` on it", dir)
	}
	// The owner of the control socket owns this name too, so an existing socket is a predecessor's.
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o666); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// statusRoutes returns the handler of the status socket.
func (s *Server) statusRoutes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET "+statusRoute.path, rateLimited(statusPerSecond, recentStatus(s.o.Daemon, s.maySeeAll)))
	return mux
}

// peerListener gives each connection of a Unix socket the client's credentials as its remote address.
type peerListener struct{ net.Listener }

type peerConn struct {
	net.Conn
	peer peerAddr
}

type peerAddr struct {
	net.Addr
	linux.Peer
}

// clientKey is the context key of a request's remote address.
type clientKey struct{}

func (c peerConn) RemoteAddr() net.Addr { return c.peer }

func (l peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if peer, err := linux.UnixPeer(conn.(*net.UnixConn)); err == nil { // an unknown client sees the least
		conn = peerConn{conn, peerAddr{conn.RemoteAddr(), peer}}
	}
	return conn, nil
}

// maySeeAll reports whether the client of a request could list the log directory itself.
func (s *Server) maySeeAll(r *http.Request) bool {
	client, known := r.Context().Value(clientKey{}).(peerAddr)
	return known && (int(client.UID) == os.Geteuid() || s.o.MayList(client.Peer))
}

// verdict returns the part of a status that every user may see.
func verdict(s status.Status) status.Status {
	v := status.Status{
		Restricted: true, Problems: []status.Problem{}, StaleSeconds: s.StaleSeconds, Unread: s.Unread,
		Version: s.Version, Mountpoint: s.Mountpoint,
	}
	for _, p := range s.Problems {
		v.Problems = append(v.Problems, status.Problem{
			Code: p.Code, Severity: p.Severity, Since: p.Since, Problem: p.Code, Fix: "run `tierfs status` as root for the details",
		})
	}
	return v
}

// statusTimeout is how long a client waits for a response on the status socket.
const statusTimeout = time.Minute

// unprivilegedStatus requests the status from the status socket.
func (c *Client) unprivilegedStatus(ctx context.Context, topics string) (status.Status, error) {
	socket := filepath.Join(statusDir(filepath.Dir(c.socket)), filepath.Base(c.socket))
	s, err := statusRoute.call(ctx, newClient(socket, statusTimeout, isUnserved), topics)
	if errors.Is(err, errNoDaemon) {
		err = fmt.Errorf("%s: no status socket: the daemon is not running, or could not create it; run this as root", socket)
	}
	return s, err
}

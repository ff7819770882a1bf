// Package wire is the server's side of Kafka's protocol, without the meaning of the requests. It
// accepts connections, negotiates versions, authenticates, decodes requests and encodes responses.
//
// It does not trust its clients. Connections, requests and memory have limits, which apply before
// anything is allocated, and invalid input closes only its own connection. As in Kafka, a connection
// has one request in progress at a time.
package wire

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/clock"
)

const (
	// MaxConnections is the number of open connections beyond which a new one is closed at once.
	MaxConnections = 2048
	// acceptBackoff is the pause after a failed accept, such as for lack of file descriptors.
	acceptBackoff = 100 * time.Millisecond
	// logInterval is the least time between two log lines about refused clients, after logBurst.
	logInterval = 10 * time.Second
	logBurst    = 10
)

// API is a kind of request with the versions that a server supports.
type API struct {
	Key      kmsg.Key
	Min, Max int16
}

// Client describes the other end of a connection.
type Client struct {
	User string // empty if the server authenticates no users
	Host string
	// Disconnect closes the connection, without waiting for its handler.
	Disconnect func()
}

// Handler answers the requests of one connection, one at a time. It returns a response of the
// request's version. An error closes the connection.
type Handler func(context.Context, *Call) (kmsg.Response, error)

// Options configure a [Server].
type Options struct {
	// APIs are those of the handlers. The server answers ApiVersions and SASL itself.
	APIs []API
	// Admit is called for each new connection, and closes it with an error. It may be nil.
	Admit func(net.Conn) error
	// Authenticate checks a password of SASL/PLAIN, at the login and again after NewHandler. If it
	// is nil, clients need none. ctx ends if the client gives the login up.
	Authenticate func(ctx context.Context, user, password string) bool
	// NewHandler is called for each connection, after its authentication. closed is called when the
	// connection has ended.
	NewHandler func(Client) (_ Handler, closed func())
	// Memory is the number of bytes for the requests and responses of all connections.
	Memory int64
	Log    *slog.Logger
}

// Server serves connections. It is safe for concurrent use.
type Server struct {
	opt                 Options
	apis                []API
	arriving            *budget // for the requests that are being received
	requests, responses *budget
	logLimit            *rate.Limiter
	decoding            sync.Mutex // see largeRequest

	connections, refused atomic.Int64
}

// New returns a server.
func New(o Options) *Server {
	apis := append([]API{{kmsg.ApiVersions, 0, 4}}, o.APIs...)
	if o.Authenticate != nil {
		apis = append(apis, saslAPIs()...)
	}
	return &Server{
		opt: o, apis: apis,
		arriving: newBudget(o.Memory / 8), requests: newBudget(o.Memory / 4), responses: newBudget(o.Memory / 8 * 5),
		logLimit: rate.NewLimiter(rate.Every(logInterval), logBurst),
	}
}

// Connections returns the number of open connections.
func (s *Server) Connections() int64 { return s.connections.Load() }

// Refused returns the number of connections that the server has closed because of invalid input, a
// failed authentication or a limit.
func (s *Server) Refused() int64 { return s.refused.Load() }

// Serve accepts connections until ctx ends or the listener is closed. It then closes the listener and
// all connections, and waits for their handlers.
func (s *Server) Serve(ctx context.Context, l net.Listener) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	running.Go(func() {
		<-ctx.Done()
		l.Close()
	})

	for ctx.Err() == nil {
		socket, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			s.logRefusal("cannot accept a connection", "err", err)
			clock.Sleep(ctx, acceptBackoff)
		case s.connections.Load() >= MaxConnections:
			s.refuse(socket, errors.New("the server has too many connections"))
			socket.Close()
		default:
			s.connections.Add(1)
			running.Go(func() {
				defer s.connections.Add(-1)
				if s.admit(socket) {
					s.serveConn(ctx, socket)
				}
			})
		}
	}
}

// admit closes a connection that [Options.Admit] refuses, and reports whether it stays open.
func (s *Server) admit(socket net.Conn) bool {
	if s.opt.Admit == nil {
		return true
	}
	err := s.opt.Admit(socket)
	if err != nil {
		s.refuse(socket, err)
		socket.Close()
	}
	return err == nil
}

// refuse notes why a connection is closed.
func (s *Server) refuse(socket net.Conn, why error) {
	s.refused.Add(1)
	s.logRefusal("closing a connection", "client", socket.RemoteAddr().String(), "err", why)
}

func (s *Server) logRefusal(message string, args ...any) {
	if s.logLimit.Allow() {
		s.opt.Log.Warn(message, args...)
	}
}

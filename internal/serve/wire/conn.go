package wire

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// MaxRequestSize is the size of the largest request, in bytes. It is twice that of a producer's.
	MaxRequestSize = 2 << 20

	// idleTimeout is Kafka's default of connections.max.idle.ms.
	idleTimeout = 10 * time.Minute
	// stallTimeout is how long a client may take to send a request, or to receive writeStep bytes.
	stallTimeout = 30 * time.Second
	writeStep    = 256 << 10
)

// errGone means that the client has closed its connection, or has left it idle.
var errGone = errors.New("the client has gone")

// conn is one connection.
type conn struct {
	*Server
	socket net.Conn
	in     *bufio.Reader // reads socket
	client Client
}

func (s *Server) serveConn(ctx context.Context, socket net.Conn) {
	defer socket.Close()
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	defer func() { // a request that finds a bug must not end the other connections
		if cause := recover(); cause != nil {
			s.refused.Add(1)
			s.opt.Log.Error("a request has caused a panic", "err", cause, "stack", string(debug.Stack()))
		}
	}()

	c := &conn{Server: s, socket: socket, in: bufio.NewReaderSize(socket, 1), client: Client{Disconnect: disconnect}}
	c.client.Host, _, _ = net.SplitHostPort(socket.RemoteAddr().String())
	err := c.serve(ctx)
	if !errors.Is(err, errGone) && ctx.Err() == nil {
		s.refuse(socket, err)
	}
}

// serve returns why the connection ends.
func (c *conn) serve(ctx context.Context) error {
	if err := c.handshakeTLS(ctx); err != nil {
		return err
	}
	l := &login{conn: c}
	if c.opt.Authenticate != nil {
		if err := l.authenticate(ctx); err != nil {
			return err
		}
	}

	handle, closed := c.opt.NewHandler(c.client)
	defer closed()

	// Until now, a change of the users could not disconnect this client.
	if l.done && !c.opt.Authenticate(ctx, c.client.User, l.password) {
		return fmt.Errorf("the password of the user %q was revoked during its login", c.client.User)
	}

	for {
		if err := c.exchange(ctx, MaxRequestSize, idleTimeout, handle); err != nil {
			return err
		}
	}
}

// handshakeTLS does nothing for a plain connection. The first read would also do the handshake, but with
// a long timeout, and its failure would look like a client that has gone.
func (c *conn) handshakeTLS(ctx context.Context) error {
	secure, ok := c.socket.(*tls.Conn)
	if !ok {
		return nil
	}

	_ = secure.SetDeadline(time.Now().Add(stallTimeout))
	err := secure.HandshakeContext(ctx)
	if errors.Is(err, io.EOF) { // a health check
		return errGone
	}
	return err
}

// exchange waits for one request of up to limit bytes, and answers it.
func (c *conn) exchange(ctx context.Context, limit int64, timeout time.Duration, handle Handler) error {
	call := &Call{request: reservation{of: c.requests}, response: reservation{of: c.responses}}
	defer call.ReleaseRequest()
	defer call.response.keep(0)

	frame, err := c.receive(ctx, call, limit, timeout)
	if err != nil {
		return err
	}
	response, err := c.answer(ctx, call, frame, handle)
	if err != nil {
		return err
	}

	encoded, err := call.encode(ctx, response)
	if err != nil {
		return err
	}
	call.ReleaseRequest()

	for _, part := range encoded {
		if err := c.write(part); err != nil {
			return err
		}
	}
	if call.Sent != nil {
		call.Sent()
	}
	return nil
}

// receive reads a request, and then reserves the memory to decode it. A client that stalls inside a
// request therefore takes nothing from the requests that have arrived.
func (c *conn) receive(ctx context.Context, call *Call, limit int64, timeout time.Duration) ([]byte, error) {
	size, err := c.readSize(limit, timeout)
	if err != nil {
		return nil, err
	}

	buffer := reservation{of: c.arriving}
	defer buffer.keep(0)
	if err := buffer.replace(ctx, size); err != nil {
		return nil, err
	}
	frame, err := c.readFrame(size)
	if err != nil {
		return nil, err
	}

	return frame, call.request.replace(ctx, size*decodedFactor)
}

// answer decodes a request into a call, and returns its response.
func (c *conn) answer(ctx context.Context, call *Call, frame []byte, handle Handler) (kmsg.Response, error) {
	h, body, err := parseHeader(frame)
	if err != nil {
		return nil, err
	}
	call.ClientID, call.correlationID = h.clientID, h.correlationID

	supports := func(api API) bool { return api.Key == h.key && api.Min <= h.version && h.version <= api.Max }
	switch isSupported := slices.ContainsFunc(c.apis, supports); {
	case !isSupported && h.key == kmsg.ApiVersions: // the client tries again with a version from the list
		return c.apiVersions(0, kerr.UnsupportedVersion.Code), nil
	case !isSupported:
		return nil, fmt.Errorf("version %d of the request %d (%s) is not supported", h.version, h.key, h.key.Name())
	}

	call.Request, err = c.decode(h, body)
	if err != nil {
		return nil, fmt.Errorf("an invalid %s request: %w", h.key.Name(), err)
	}
	if h.key == kmsg.ApiVersions {
		return c.apiVersions(h.version, 0), nil
	}
	return handle(ctx, call)
}

func (s *Server) apiVersions(version, errorCode int16) kmsg.Response {
	response := kmsg.NewPtrApiVersionsResponse()
	response.Version, response.ErrorCode = version, errorCode
	for _, api := range s.apis {
		response.ApiKeys = append(response.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(api.Key), MinVersion: api.Min, MaxVersion: api.Max})
	}
	return response
}

// readSize reads the size with which a request begins.
func (c *conn) readSize(limit int64, timeout time.Duration) (int64, error) {
	var prefix [4]byte
	_ = c.socket.SetDeadline(time.Now().Add(timeout)) // it fails only if the read does
	if _, err := io.ReadFull(c.in, prefix[:]); err != nil {
		return 0, fmt.Errorf("%w: %w", errGone, err)
	}

	const tlsHandshake = "\x16\x03"
	switch size := int64(binary.BigEndian.Uint32(prefix[:])); {
	case string(prefix[:2]) == tlsHandshake:
		return 0, errors.New("the client uses TLS, and the server does not")
	case size > limit:
		return 0, fmt.Errorf("a request of %d bytes exceeds the limit of %d, or the client does not speak Kafka's protocol", size, limit)
	default:
		return size, nil
	}
}

func (c *conn) readFrame(size int64) ([]byte, error) {
	frame := make([]byte, size)
	_ = c.socket.SetDeadline(time.Now().Add(stallTimeout))
	if _, err := io.ReadFull(c.in, frame); err != nil {
		return nil, fmt.Errorf("an incomplete request: %w", err)
	}
	return frame, nil
}

// write fails if the client stops reading, however long the whole transfer takes.
func (c *conn) write(data []byte) error {
	for step := range slices.Chunk(data, writeStep) {
		_ = c.socket.SetDeadline(time.Now().Add(stallTimeout))
		_, err := c.socket.Write(step)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return errors.New("the client has stopped reading its response")
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errGone, err)
		}
	}
	return nil
}

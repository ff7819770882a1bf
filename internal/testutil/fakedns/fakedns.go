// Package fakedns runs a name server on a loopback address.
package fakedns

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// Server knows the IPv4 addresses of one name, and responds to other names with NXDOMAIN. All
// methods are safe for concurrent use.
type Server struct {
	Address string // host and port

	name string

	mu        sync.Mutex // guards the fields below
	addresses []string
	code      dnsmessage.RCode
	spared    []dnsmessage.Type
	drop      int
}

// Start starts a server for name on a UDP address, and stops it when t ends.
func Start(t testing.TB, address, name string, addresses ...string) *Server {
	t.Helper()
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Fatal(err)
	}

	s := &Server{Address: conn.LocalAddr().String(), name: name + ".", addresses: addresses}
	var serving sync.WaitGroup
	serving.Go(func() { s.serve(conn) })
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return s
}

// SetDefault sends all lookups of this process to s until t ends. t must not be parallel.
func (s *Server) SetDefault(t testing.TB) {
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		// Unlike a net.Dialer, this does not read the default resolver, so a lookup may outlive t.
		return net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(s.Address)))
	}}
}

// Fail makes the server respond to every query with a code, such as SERVFAIL, except to queries for
// the spared types. Their responses come a little later.
func (s *Server) Fail(code dnsmessage.RCode, spared ...dnsmessage.Type) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.code, s.spared = code, spared
}

// Drop makes the server ignore the next n queries.
func (s *Server) Drop(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop = n
}

func (s *Server) serve(conn net.PacketConn) {
	var sending sync.WaitGroup
	defer sending.Wait()

	packet := make([]byte, 1500)
	for {
		n, client, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}

		response, delay, ok := s.respond(packet[:n])
		if ok {
			sending.Go(func() {
				time.Sleep(delay)
				_, _ = conn.WriteTo(response, client) // the client may have given up
			})
		}
	}
}

func (s *Server) respond(query []byte) (_ []byte, delay time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.drop > 0 {
		s.drop--
		return nil, 0, false
	}

	var m dnsmessage.Message
	if m.Unpack(query) != nil || len(m.Questions) != 1 {
		return nil, 0, false
	}
	question := m.Questions[0]
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil

	switch {
	case s.code != dnsmessage.RCodeSuccess && !slices.Contains(s.spared, question.Type):
		m.RCode = s.code
	case question.Name.String() != s.name:
		m.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		for _, address := range s.addresses {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
				Body:   &dnsmessage.AResource{A: netip.MustParseAddr(address).As4()},
			})
		}
	}
	if slices.Contains(s.spared, question.Type) {
		delay = 5 * time.Millisecond
	}
	response, err := m.Pack()
	return response, delay, err == nil
}

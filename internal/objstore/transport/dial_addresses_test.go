package transport

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/fakedns"
)

// fleet is a store with three loopback addresses under the name in httptest's certificate.
type fleet struct {
	names   *fakedns.Server
	servers []*httptest.Server
	client  *http.Client
	url     string

	broken   atomic.Bool // the first server closes each connection at once
	refused  atomic.Int32
	impostor atomic.Pointer[tls.Config] // replaces the TLS settings of all servers
}

func startFleet(t *testing.T, scheme string) *fleet {
	addresses := []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}
	f := &fleet{names: fakedns.Start(t, "127.0.0.1:0", "example.com", addresses...)}
	f.names.SetDefault(t)

	port := "0"
	for _, address := range addresses {
		listener, err := net.Listen("tcp", net.JoinHostPort(address, port))
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ = net.SplitHostPort(listener.Addr().String())
		f.serve(t, scheme, listener, address)
	}
	f.url = scheme + "://example.com:" + port

	pool, err := Transport(Options{}, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	pool.Proxy = nil
	pool.DisableKeepAlives = true
	if scheme == "https" {
		pool.TLSClientConfig.RootCAs = f.servers[0].Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	}
	f.client = Client(pool)
	return f
}

// serve starts a server that responds with its address.
func (f *fleet) serve(t *testing.T, scheme string, listener net.Listener, address string) {
	first := len(f.servers) == 0
	server := &httptest.Server{Listener: listener, Config: &http.Server{
		Handler:  http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, address) }),
		ErrorLog: log.New(io.Discard, "", 0),
		ConnState: func(conn net.Conn, state http.ConnState) {
			if first && state == http.StateNew && f.broken.Load() {
				f.refused.Add(1)
				conn.Close()
			}
		},
	}}
	server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return f.impostor.Load(), nil }}
	if scheme == "https" {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	f.servers = append(f.servers, server)
}

// get returns the address that has served a new connection.
func (f *fleet) get() (string, error) {
	response, err := f.client.Get(f.url)
	if err != nil {
		return "", Endpoint{Setting: "store.s3.endpoint", Where: f.url}.Failure(err)
	}
	defer response.Body.Close()

	address, err := io.ReadAll(response.Body)
	return string(address), err
}

// spread counts the outcomes of 75 connections. A random choice misses one of three addresses once
// in 10¹² runs.
func (f *fleet) spread() (served map[string]int, failed int) {
	served = map[string]int{}
	for range 75 {
		address, err := f.get()
		if err != nil {
			failed++
			continue
		}
		served[address]++
	}
	return served, failed
}

func TestConnectionsSpread(t *testing.T) {
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			f := startFleet(t, scheme)
			served, failed := f.spread()
			if len(served) != 3 || failed != 0 {
				t.Errorf("served by %v, and %d failed", served, failed)
			}

			f.servers[0].Close()
			served, failed = f.spread()
			if len(served) != 2 || failed != 0 {
				t.Errorf("without the first server: served by %v, and %d failed", served, failed)
			}
		})
	}
}

// An address that accepts connections and closes them is avoided. With TLS, that costs no request.
func TestBrokenAddressIsAvoided(t *testing.T) {
	for scheme, mayFail := range map[string]int{"http": 1, "https": 0} {
		t.Run(scheme, func(t *testing.T) {
			f := startFleet(t, scheme)
			f.broken.Store(true)
			served, failed := f.spread()
			if len(served) != 2 || failed > mayFail || f.refused.Load() != 1 {
				t.Errorf("served by %v, %d failed, and %d went to the broken address", served, failed, f.refused.Load())
			}
		})
	}
}

func TestLastAddresses(t *testing.T) {
	const servfail, nxdomain = dnsmessage.RCodeServerFailure, dnsmessage.RCodeNameError
	for name, c := range map[string]struct {
		scheme   string
		codes    []dnsmessage.RCode // of consecutive lookups
		impostor bool
		want     string // in each error, or "" for success
	}{
		"servfail":      {"https", []dnsmessage.RCode{servfail, servfail}, false, ""},
		"nxdomain":      {"https", []dnsmessage.RCode{nxdomain, servfail}, false, "lookup example.com"},
		"without_tls":   {"http", []dnsmessage.RCode{servfail}, false, "lookup example.com"},
		"another_owner": {"https", []dnsmessage.RCode{servfail}, true, "lookup example.com"},
	} {
		t.Run(name, func(t *testing.T) {
			f := startFleet(t, c.scheme)
			if _, err := f.get(); err != nil {
				t.Fatal(err)
			}
			if c.impostor {
				certificate, err := tls.LoadX509KeyPair(truststores+"server-plain.pem", truststores+"server-plain.pem")
				if err != nil {
					t.Fatal(err)
				}
				f.impostor.Store(&tls.Config{Certificates: []tls.Certificate{certificate}})
			}

			for _, code := range c.codes {
				f.names.Fail(code)
				_, err := f.get()
				if c.want == "" && err != nil {
					t.Errorf("after %v: %v", code, err)
				}
				blamesLookup := errors.Is(err, objstore.ErrTransient) && strings.Contains(err.Error(), c.want)
				if c.want != "" && !blamesLookup {
					t.Errorf("after %v: got %v, want a transient error with %q", code, err, c.want)
				}
			}
		})
	}
}

// An empty response for AAAA does not say that the name is gone. Go's resolver reports the response
// that comes last, so the server delays that one.
func TestLastAddressesSurviveFailureOfOneType(t *testing.T) {
	for _, code := range []dnsmessage.RCode{dnsmessage.RCodeServerFailure, dnsmessage.RCodeRefused} {
		t.Run(code.String(), func(t *testing.T) {
			f := startFleet(t, "https")
			if _, err := f.get(); err != nil {
				t.Fatal(err)
			}

			f.names.Fail(code, dnsmessage.TypeAAAA)
			if _, failed := f.spread(); failed > 0 {
				t.Errorf("%d connections failed", failed)
			}
		})
	}
}

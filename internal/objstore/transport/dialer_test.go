package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// network simulates a name server and the hosts behind one name. It opens no sockets.
type network struct {
	*Dialer

	mu         sync.Mutex // guards the fields below
	ips        []string
	lookupTime time.Duration
	lookupErr  error
	silent     []string // addresses that drop all packets
}

type fakeConn struct {
	net.Conn
	ip string
}

func newNetwork(t *testing.T, ips ...string) *network {
	n := &network{Dialer: NewDialer(&net.Dialer{}, time.Second), ips: ips}
	n.resolve = func(context.Context, string) (found []net.IPAddr, _ error) {
		n.mu.Lock()
		ips, delay, err := n.ips, n.lookupTime, n.lookupErr
		n.mu.Unlock()

		time.Sleep(delay)
		for _, ip := range ips {
			found = append(found, net.IPAddr{IP: net.ParseIP(ip)})
		}
		return found, err
	}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the lookups in flight
	return n
}

func (n *network) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *network) connect(ctx context.Context, address string) (net.Conn, error) {
	ip, _, _ := net.SplitHostPort(address)
	if !slices.Contains(n.silent, ip) {
		return fakeConn{ip: ip}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	<-ctx.Done()
	return nil, ctx.Err()
}

// reach returns the address of a new connection, or the error, and the time that the dial took.
func (n *network) reach(verified bool) (string, time.Duration) {
	began := time.Now()
	conn, err := n.dial(context.Background(), "store.test:443", verified, n.connect)
	if err != nil {
		return err.Error(), time.Since(began)
	}
	return conn.(fakeConn).ip, time.Since(began)
}

func (n *network) expect(t *testing.T, verified bool, want string, wantTime time.Duration) {
	t.Helper()
	got, took := n.reach(verified)
	if !strings.Contains(got, want) || took != wantTime {
		t.Errorf("got %q after %v, want %q after %v", got, took, want, wantTime)
	}
}

func TestSilentNameServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "127.0.0.2")
		n.expect(t, true, "127.0.0.2", 0)

		n.set(func() { n.lookupTime, n.lookupErr = 20*time.Second, &net.DNSError{IsTimeout: true} })
		n.expect(t, true, "127.0.0.2", lastAddressesAfter)
		n.expect(t, true, "127.0.0.2", 0) // the same lookup is late already
		n.expect(t, false, "lookup store.test: no response from the name servers", lookupTimeout)

		time.Sleep(time.Minute) // a lookup that has timed out keeps the addresses
		n.expect(t, true, "127.0.0.2", lastAddressesAfter)
	})
}

// A lookup that is too slow for any dial still replaces or removes the last addresses.
func TestSlowNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "127.0.0.2")
		n.set(func() { n.lookupTime = 5 * time.Second })
		n.expect(t, true, "no response", lookupTimeout)
		n.expect(t, true, "127.0.0.2", time.Second) // the retry joins the lookup

		n.set(func() { n.ips = []string{"127.0.0.3"} })
		n.expect(t, true, "127.0.0.2", lastAddressesAfter)
		time.Sleep(time.Minute)

		n.set(func() { n.lookupErr = &net.DNSError{IsNotFound: true} })
		n.expect(t, true, "127.0.0.3", lastAddressesAfter)
		time.Sleep(time.Minute)
		n.expect(t, true, "no response", lookupTimeout)
	})
}

// If the last addresses fail, the dial uses the result of a late lookup.
func TestStoreHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "127.0.0.2")
		n.expect(t, true, "127.0.0.2", 0)

		n.set(func() { n.silent, n.ips, n.lookupTime = n.ips, []string{"127.0.0.3"}, 3*time.Second })
		n.expect(t, true, "127.0.0.3", lastAddressesAfter+3*time.Second)
	})
}

// A silent address delays one connection, and is tried again after a while.
func TestSilentAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "127.0.0.2", "127.0.0.3")
		n.silent = []string{"127.0.0.2"}
		for range 2 {
			var total time.Duration
			for range 50 {
				got, took := n.reach(true)
				total += took
				if got != "127.0.0.3" {
					t.Fatal(got)
				}
			}
			if total != stagger {
				t.Errorf("the connections took %v, want %v", total, stagger)
			}
			time.Sleep(avoidFor)
		}
	})
}

// Connections use the IP version that the resolver prefers, and the other one if that is silent.
func TestVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "fd00::1", "fd00::2", "fd00::3", "127.0.0.2")
		for range 50 {
			n.expect(t, true, "fd00::", 0)
		}

		n.silent = n.ips[:3]
		for range 3 {
			n.expect(t, true, "127.0.0.2", stagger)
		}
		n.expect(t, true, "127.0.0.2", 0)
	})
}

// The error of the address that responds is reported, whichever address comes first.
func TestHandshakeTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "127.0.0.2", "127.0.0.3")
		n.tcp = func(_ context.Context, _, address string) (net.Conn, error) {
			if address == "127.0.0.2:443" {
				return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
			}
			conn, _ := net.Pipe()
			return conn, nil
		}

		for range 20 {
			_, err := n.DialTLS(t.Context(), "tcp", "store.test:443", &tls.Config{})
			if !errors.Is(err, errHandshakeTimeout) {
				t.Fatal(err)
			}
		}
	})
}

// The error is that of the preferred address, not that this machine lacks the other IP version.
func TestErrorOfPreferredAddress(t *testing.T) {
	for _, delay := range []time.Duration{0, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, "127.0.0.1", "::1")
			want := errors.New("connection refused")
			n.tcp = func(_ context.Context, _, address string) (net.Conn, error) {
				if address == "[::1]:80" {
					return nil, &net.OpError{Op: "dial", Err: errors.New("network is unreachable")}
				}
				time.Sleep(delay)
				return nil, &net.OpError{Op: "dial", Err: want}
			}

			_, err := n.Dial(t.Context(), "tcp", "store.test:80")
			if !errors.Is(err, want) {
				t.Errorf("after %v: %v", delay, err)
			}
		})
	}
}

package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"
)

// This file keeps connections working while name servers or some addresses of a host fail.
//
// [Resolver] fails over between name servers within a second. A [Dialer] spreads its connections
// over the addresses of a name, avoids those that have failed, and remembers them for an outage of
// all name servers.

const (
	// lastAddressesAfter is how long a lookup may take before the last addresses are tried.
	lastAddressesAfter = 2 * time.Second
	// lookupTimeout is how long a dial waits for a lookup. It is below the timeout of any request, so
	// that the error names the lookup. The lookup itself continues, and a retry joins it.
	lookupTimeout = 4 * time.Second
)

var errHandshakeTimeout = errors.New("TLS handshake timeout")

// connector connects to one IP address and port.
type connector func(ctx context.Context, address string) (net.Conn, error)

// Dialer makes TCP connections. All methods are safe for concurrent use. It needs no closing: a
// lookup that outlives its dial ends with the timeouts of the resolver.
type Dialer struct {
	tcp              func(ctx context.Context, network, address string) (net.Conn, error)
	resolve          func(ctx context.Context, host string) ([]net.IPAddr, error)
	handshakeTimeout time.Duration

	mu      sync.Mutex              // guards the fields below
	lookups map[string]*lookup      // those in flight, by host
	last    map[string][]net.IPAddr // the result of the last successful lookup, by host
	failed  map[string]time.Time    // the last failure, by address and port
}

// NewDialer returns a dialer that connects to each address with tcp, whose timeout thus excludes the lookup.
func NewDialer(tcp *net.Dialer, handshakeTimeout time.Duration) *Dialer {
	return &Dialer{
		tcp: tcp.DialContext, resolve: confirmingLookup(net.DefaultResolver), handshakeTimeout: handshakeTimeout,
		lookups: map[string]*lookup{}, last: map[string][]net.IPAddr{}, failed: map[string]time.Time{},
	}
}

// confirmingLookup returns a lookup that reports a name as not found only if no query for it fails.
// Go's resolver returns the error of an arbitrary query, so an empty response for AAAA or for a search
// domain can hide a SERVFAIL for A.
func confirmingLookup(r *net.Resolver) func(context.Context, string) ([]net.IPAddr, error) {
	strict := &net.Resolver{PreferGo: r.PreferGo, Dial: r.Dial, StrictErrors: true}
	return func(ctx context.Context, host string) ([]net.IPAddr, error) {
		addresses, err := r.LookupIPAddr(ctx, host)
		for _, network := range []string{"ip4", "ip6"} {
			if !isNotFound(err) {
				break
			}

			var ips []net.IP
			ips, err = strict.LookupIP(ctx, network, host)
			for _, ip := range ips {
				addresses = append(addresses, net.IPAddr{IP: ip})
			}
		}
		return addresses, err
	}
}

func isNotFound(err error) bool {
	dnsErr, ok := errors.AsType[*net.DNSError](err)
	return ok && dnsErr.IsNotFound
}

// Dial connects without TLS. It never uses the addresses of an earlier lookup, which may belong to
// another host by now.
func (d *Dialer) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	return d.dial(ctx, address, false, func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := d.tcp(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, fail: func() { d.avoid(address) }}, nil
	})
}

// DialTLS connects and completes the handshake. If the lookup fails, and no name server has said
// that the name does not exist, DialTLS tries the last addresses of the name.
func (d *Dialer) DialTLS(ctx context.Context, network, address string, config *tls.Config) (net.Conn, error) {
	config = config.Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address) // dial reports an invalid address
	}

	return d.dial(ctx, address, !config.InsecureSkipVerify, func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := d.tcp(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return d.handshake(ctx, tls.Client(conn, config))
	})
}

func (d *Dialer) handshake(ctx context.Context, conn *tls.Conn) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.handshakeTimeout)
	defer cancel()

	err := conn.HandshakeContext(ctx)
	if err == nil {
		return conn, nil
	}

	conn.Close()
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, errHandshakeTimeout
	}
	return nil, err
}

// dial connects to one of the addresses of a host. verified is set if connect verifies the name.
func (d *Dialer) dial(ctx context.Context, address string, verified bool, connect connector) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return connect(ctx, address)
	}

	deadline := time.Now().Add(lookupTimeout)
	l := d.lookUp(host)
	if verified {
		// A failure of the last addresses is not reported: the fault is that of the lookup.
		last := d.lastAddresses(ctx, l)
		conn, _ := d.race(ctx, d.order(last, port), connect)
		if conn != nil {
			return conn, nil
		}
	}

	ips, err := l.wait(ctx, deadline)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return d.race(ctx, d.order(ips, port), connect)
}

// lookup is a lookup that concurrent dials share. ips and err are set before done is closed.
type lookup struct {
	host  string
	began time.Time
	done  chan struct{}
	ips   []net.IPAddr
	err   error
}

// lookUp returns the lookup of a host that is in flight, or starts one.
func (d *Dialer) lookUp(host string) *lookup {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.lookups[host]; l != nil {
		return l
	}

	l := &lookup{host: host, began: time.Now(), done: make(chan struct{})}
	d.lookups[host] = l
	go d.run(l)
	return l
}

// run makes a lookup and records its result. No dial can cancel it, or a slow name server would never
// replace the last addresses.
func (d *Dialer) run(l *lookup) {
	defer close(l.done)
	l.ips, l.err = d.resolve(context.Background(), l.host)
	if l.err == nil && len(l.ips) == 0 { // the resolver sends no query for some names
		l.err = &net.DNSError{Name: l.host, Err: "no such host", IsNotFound: true}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.lookups, l.host)
	if l.err == nil {
		d.last[l.host] = l.ips
	} else if isNotFound(l.err) {
		delete(d.last, l.host)
	}
}

// wait returns the result of the lookup, or an error if there is none by the deadline.
func (l *lookup) wait(ctx context.Context, deadline time.Time) ([]net.IPAddr, error) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	select {
	case <-l.done:
	case <-ctx.Done():
	}

	select {
	case <-l.done:
		return l.ips, l.err
	default:
		return nil, &net.DNSError{Name: l.host, Err: "no response from the name servers", IsTimeout: true}
	}
}

// lastAddresses returns the addresses of an earlier lookup if l fails or is late, and otherwise nil.
func (d *Dialer) lastAddresses(ctx context.Context, l *lookup) []net.IPAddr {
	if _, err := l.wait(ctx, l.began.Add(lastAddressesAfter)); err == nil {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last[l.host]
}

// Package transport contains the code that the HTTP backends share: name resolution, connection pools
// that detect a dead peer, a cache of credentials, response bodies of exactly the requested length,
// and readable messages for network failures.
//
// The package depends on no store's protocol and no SDK, and stores nothing on disk.
package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/internal/truststore"
)

// The time limits of a connection. objstore.WithDeadline watches the progress of whole calls.
const (
	dialTimeout    = 3 * time.Second // for each address, without the lookup
	tlsTimeout     = 5 * time.Second
	continueWait   = time.Second      // for "100 Continue" before a large body
	unackedTimeout = 10 * time.Second // TCP_USER_TIMEOUT, for sent but unacknowledged bytes
	idleTimeout    = 5 * time.Second  // many servers silently close after 10 to 15 s
)

// maxUnsent is TCP_NOTSENT_LOWAT. Without it, a socket accepts several MiB that a thin link has yet
// to send, and the reading of a body says little about its progress. Bytes in flight do not count,
// so it does not limit the rate.
const maxUnsent = 512 << 10

// StallTimeout is how long a body may deliver no byte before the read fails.
const StallTimeout = 10 * time.Second

// Options controls how connections are made. The zero value selects all defaults.
type Options struct {
	IdleTimeout time.Duration // a connection that is idle for longer is not reused; 0 = 5 s
	CAFile      string        // a truststore with certificates to trust in addition to the system's
	CASetting   string        // the setting that named CAFile, for errors; "" = store.ca_file
	Proxy       string        // URL; "" = from the environment
}

// Transport returns a pool of HTTP/1.1 connections, which spread over the addresses of a host. A
// response must begin within responseTimeout of the end of its request. An error names the wrong
// setting, and contains no secrets.
func Transport(o Options, responseTimeout time.Duration) (*http.Transport, error) {
	roots, err := o.certificates()
	if err != nil {
		return nil, err
	}
	proxy := http.ProxyFromEnvironment
	if o.Proxy != "" {
		u, err := url.Parse(o.Proxy)
		if err != nil || u.Host == "" {
			return nil, fmt.Errorf("store.proxy is not a URL of the form http://host:port")
		}
		proxy = http.ProxyURL(u)
	}
	if o.IdleTimeout <= 0 {
		o.IdleTimeout = idleTimeout
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	dialer := NewDialer(&net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second, Control: setSocketOptions}, tlsTimeout)
	pool := &http.Transport{
		Proxy:                 proxy,
		DialContext:           withLargeWrites(dialer),
		TLSClientConfig:       &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   tlsTimeout, // through a proxy
		ResponseHeaderTimeout: responseTimeout,
		ExpectContinueTimeout: continueWait,
		IdleConnTimeout:       o.IdleTimeout,
		MaxIdleConnsPerHost:   160, // the default numbers of downloads and uploads together
		DisableCompression:    true,
		Protocols:             protocols,
		WriteBufferSize:       64 << 10,
		ReadBufferSize:        64 << 10,
	}
	pool.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return dialer.DialTLS(ctx, network, address, pool.TLSClientConfig)
	}
	return pool, nil
}

// Client returns a client that uses pool and does not follow redirects, so a store at a different
// endpoint is an error.
func Client(pool *http.Transport) *http.Client {
	return &http.Client{
		Transport:     watchedTransport{pool},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// watchedTransport reports the bytes of documents, such as a listing, as progress. For object data,
// objstore.WithDeadline does that itself.
type watchedTransport struct{ *http.Transport }

func (t watchedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}

	if resp.StatusCode == http.StatusOK && resp.Body != http.NoBody {
		resp.Body = stall.Download(req.Context(), resp.Body)
	}
	return resp, nil
}

// awsLocal is the IPv6 range of Amazon's instance and pod metadata services, which is not
// link-local.
var awsLocal = netip.MustParsePrefix("fd00:ec2::/32")

// isLocalService reports whether host is this machine, or an address that only this machine can
// reach.
func isLocalService(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost" || strings.HasSuffix(host, ".localhost")
	}
	ip = ip.Unmap()
	return ip.IsLoopback() || ip.IsLinkLocalUnicast() || awsLocal.Contains(ip)
}

// BypassLocalServices makes requests to local identity services, such as a metadata server, bypass the
// proxy, which would otherwise obtain its own identity.
func BypassLocalServices(proxy func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	return func(r *http.Request) (*url.URL, error) {
		if isLocalService(r.URL.Hostname()) {
			return nil, nil
		}
		return proxy(r)
	}
}

func setSocketOptions(_, _ string, c syscall.RawConn) error {
	var serr error
	err := c.Control(func(fd uintptr) {
		serr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unackedTimeout.Milliseconds()))
		// Uploads work without this option, so a kernel that lacks it is no reason to fail.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsent)
	})
	if err == nil {
		err = serr
	}
	return err
}

// certificates returns the system's certificates plus those in CAFile, or nil to use only the
// system's.
func (o Options) certificates() (*x509.CertPool, error) {
	if o.CAFile == "" {
		return nil, nil
	}
	if o.CASetting == "" {
		o.CASetting = "store.ca_file"
	}
	store, err := truststore.ReadFile(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.CASetting, err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	store.AddTo(pool)
	return pool, nil
}

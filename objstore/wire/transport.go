// Package wire is what the backends that speak HTTP have in common: pools of
// connections that notice a dead peer, bodies that are exactly as long as was
// asked for, and plain words for what went wrong without an answer.
//
// It knows no store's protocol and no SDK, and keeps nothing on disk.
package wire

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Limits of a connection; those of whole calls are objstore.WithDeadline's.
const (
	dialTimeout    = 3 * time.Second
	tlsTimeout     = 5 * time.Second
	continueWait   = time.Second      // for "100 Continue" before a large body
	unackedTimeout = 10 * time.Second // TCP_USER_TIMEOUT: bytes sent and not acknowledged
	idleTimeout    = 5 * time.Second  // many servers close at 10 to 15 s without a word
)

// StallTimeout is after how long a body that brings no byte is given up.
const StallTimeout = 10 * time.Second

// Options say how connections are made. The zero value is all defaults.
type Options struct {
	IdleTimeout time.Duration // a connection idle for longer is not used again; 0 = 5 s
	CAFile      string        // PEM certificates to trust beside the system's
	CASetting   string        // what named CAFile, for errors; "" = store.ca_file
	Proxy       string        // URL; "" = from the environment
}

// Transport returns a pool of HTTP/1.1 connections whose answers must begin within
// answer, counted from the end of the request. The error names the setting that is
// wrong, and has no secrets.
func Transport(o Options, answer time.Duration) (*http.Transport, error) {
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
	dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second, Control: userTimeout}
	return &http.Transport{
		Proxy:                 proxy,
		DialContext:           dialer.DialContext,
		TLSClientConfig:       &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   tlsTimeout,
		ResponseHeaderTimeout: answer,
		ExpectContinueTimeout: continueWait,
		IdleConnTimeout:       o.IdleTimeout,
		MaxIdleConnsPerHost:   64,
		DisableCompression:    true,
		Protocols:             protocols,
		WriteBufferSize:       64 << 10,
		ReadBufferSize:        64 << 10,
	}, nil
}

// Client returns a client that uses pool and follows no redirection: a store that
// is elsewhere is an error.
func Client(pool *http.Transport) *http.Client {
	return &http.Client{
		Transport:     pool,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// awsLocal has the addresses of Amazon's services within a machine or a pod that are not link-local: IPv6 has them here.
var awsLocal = netip.MustParsePrefix("fd00:ec2::/32")

// isNeighbour reports whether a host is this machine, or answers only to it.
func isNeighbour(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost" || strings.HasSuffix(host, ".localhost")
	}
	ip = ip.Unmap()
	return ip.IsLoopback() || ip.IsLinkLocalUnicast() || awsLocal.Contains(ip)
}

// NotForNeighbours keeps the services that give a machine its own identity, on
// this machine or near it, off the proxy: it would ask for its own.
func NotForNeighbours(proxy func(*http.Request) (*url.URL, error)) func(*http.Request) (*url.URL, error) {
	return func(r *http.Request) (*url.URL, error) {
		if isNeighbour(r.URL.Hostname()) {
			return nil, nil
		}
		return proxy(r)
	}
}

func userTimeout(_, _ string, c syscall.RawConn) error {
	var serr error
	err := c.Control(func(fd uintptr) {
		serr = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unackedTimeout.Milliseconds()))
	})
	if err == nil {
		err = serr
	}
	return err
}

// certificates returns the system's certificates and those of CAFile; nil for the
// system's alone.
func (o Options) certificates() (*x509.CertPool, error) {
	if o.CAFile == "" {
		return nil, nil
	}
	if o.CASetting == "" {
		o.CASetting = "store.ca_file"
	}
	pem, err := os.ReadFile(o.CAFile)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.CASetting, err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s: %s contains no PEM certificate", o.CASetting, o.CAFile)
	}
	return pool, nil
}

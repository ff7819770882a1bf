package kafkaclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/truststore"
)

const (
	keyIdentification   = "ssl.endpoint.identification.algorithm"
	keyTLSProtocol      = "ssl.protocol"
	keyEnabledProtocols = "ssl.enabled.protocols"
	keyKeyManager       = "ssl.keymanager.algorithm"
	keyTrustManager     = "ssl.trustmanager.algorithm"

	keyTrustType         = "ssl.truststore.type"
	keyTrustLocation     = "ssl.truststore.location"
	keyTrustPassword     = "ssl.truststore.password"
	keyTrustCertificates = "ssl.truststore.certificates"

	keyStoreType     = "ssl.keystore.type"
	keyStoreLocation = "ssl.keystore.location"
	keyStorePassword = "ssl.keystore.password"
	keyStoreKey      = "ssl.keystore.key"
	keyStoreChain    = "ssl.keystore.certificate.chain"
	keyKeyPassword   = "ssl.key.password"
)

var tlsKeys = []string{
	keyTrustLocation, keyTrustCertificates, keyTrustType, keyTrustPassword,
	keyStoreLocation, keyStoreKey, keyStoreChain, keyStoreType, keyStorePassword, keyKeyPassword,
	keyIdentification, keyTLSProtocol, keyEnabledProtocols, keyKeyManager, keyTrustManager,
}

// dialTimeout limits the TCP connect and the TLS handshake together.
const dialTimeout = 10 * time.Second

// dialer connects to brokers, or has the TLS settings for a token endpoint. The zero value uses plain
// TCP.
type dialer struct {
	tls       *tls.Config
	checkHost bool
	label     string // precedes the settings in messages
}

func (p *properties) tlsDialer() (_ *dialer, err error) {
	for _, choice := range []struct {
		key    string
		values []string
	}{
		{keyIdentification, []string{"https"}},
		{keyTLSProtocol, []string{"TLS", "TLSv1.2", "TLSv1.3"}},
		{keyKeyManager, []string{"SunX509", "NewSunX509", "PKIX"}},
		{keyTrustManager, []string{"SunX509", "PKIX"}},
		{keyTrustType, []string{"JKS", "JCEKS", "PKCS12", "PEM"}},
		{keyStoreType, []string{"JKS", "PKCS12", "PEM"}},
	} {
		value := p.get(choice.key)
		matches := func(v string) bool { return strings.EqualFold(v, value) }
		if value != "" && !slices.ContainsFunc(choice.values, matches) {
			return nil, p.unsupported(choice.key, strings.Join(choice.values, ", ")+" or an empty value")
		}
	}
	c := &tls.Config{}
	c.MinVersion, c.MaxVersion, err = p.tlsVersions()
	if err != nil {
		return nil, err
	}
	c.RootCAs, err = p.truststore()
	if err != nil {
		return nil, err
	}
	c.Certificates, err = p.keystore()
	if err != nil {
		return nil, err
	}
	_, set := p.entries[keyIdentification]
	return &dialer{tls: c, checkHost: !set || p.get(keyIdentification) != "", label: p.label}, nil
}

// tlsVersions returns the range of enabled versions. Versions before 1.2 are never used.
func (p *properties) tlsVersions() (lowest, highest uint16, err error) {
	lowest, highest = tls.VersionTLS12, tls.VersionTLS13
	enabled := strings.ToLower(p.get(keyEnabledProtocols))
	if enabled != "" && !strings.Contains(enabled, "tlsv1.2") {
		lowest = tls.VersionTLS13
	}
	excludesTLS13 := enabled != "" && !strings.Contains(enabled, "tlsv1.3")
	if excludesTLS13 || strings.EqualFold(p.get(keyTLSProtocol), "TLSv1.2") {
		highest = tls.VersionTLS12
	}
	if lowest > highest {
		return 0, 0, p.errorf(keyEnabledProtocols, "leaves no supported version; add TLSv1.2")
	}
	return lowest, highest, nil
}

func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	tcp := &net.Dialer{Timeout: dialTimeout}
	if d.tls == nil {
		return tcp.DialContext(ctx, network, address)
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: tcp, Config: d.tlsConfig(host)}).DialContext(ctx, network, address)
}

// tlsConfig returns the configuration for a connection to a host.
func (d *dialer) tlsConfig(host string) *tls.Config {
	c := d.tls.Clone()
	// verify replaces the built-in verification, which cannot follow Java's rules for host names.
	c.ServerName = host
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(s tls.ConnectionState) error { return d.verify(s.PeerCertificates, host) }
	return c
}

// verify checks a server's certificate chain, and its host name unless that check is off.
func (d *dialer) verify(chain []*x509.Certificate, host string) error {
	if len(chain) == 0 {
		return errors.New("the server sent no certificate")
	}
	options := x509.VerifyOptions{Roots: d.tls.RootCAs, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(options); err != nil {
		return fmt.Errorf("the certificate of %s is not trusted (see %s): %w", host, d.label+keyTrustLocation, truststore.Explain(chain, err))
	}
	if !d.checkHost {
		return nil
	}
	leaf := *chain[0]
	if len(leaf.DNSNames) == 0 { // Java falls back to the common name
		leaf.DNSNames = []string{leaf.Subject.CommonName}
	}
	if err := leaf.VerifyHostname(host); err != nil {
		return fmt.Errorf("the certificate of %s is for another host (see %s): %w", host, d.label+keyIdentification, truststore.Explain(chain, err))
	}
	return nil
}

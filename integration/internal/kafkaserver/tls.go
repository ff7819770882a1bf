package kafkaserver

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"
)

// TLS returns the arguments with which a producer or consumer of the driver uses the broker's TLS
// listener. The broker needs Config.TLS.
func (b *Broker) TLS() []string {
	return []string{
		"bootstrap=" + b.secure, "client.security.protocol=SSL",
		"client.ssl.truststore.type=PEM", "client.ssl.truststore.location=" + b.Certificate(),
	}
}

// TLSAddress is the address of the TLS listener.
func (b *Broker) TLSAddress() string { return b.secure }

// ClientTLS returns the settings with which a Go client trusts the TLS listener.
func (b *Broker) ClientTLS() (*tls.Config, error) {
	certificate, err := os.ReadFile(b.Certificate())
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	return &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}, nil
}

// Certificate is the path of the certificate of the TLS listener.
func (b *Broker) Certificate() string { return filepath.Join(b.tlsDir(), "certificate.pem") }

func (b *Broker) keystore() string { return filepath.Join(b.tlsDir(), "keystore.pem") }

// tlsDir is the same for all brokers of a cluster, so that a client trusts each of them.
func (b *Broker) tlsDir() string { return cmp.Or(b.config.Controller, b).config.Dir }

// addTLS adds the TLS listener to server properties.
func (b *Broker) addTLS(p map[string]string) {
	p["listeners"] += ",SSL://" + b.secure
	p["advertised.listeners"] += ",SSL://" + b.secure
	p["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"
	p["ssl.keystore.type"], p["ssl.keystore.location"] = "PEM", b.keystore()
}

// writeCertificate creates a self-signed certificate for the loopback address, unless there is one.
func (b *Broker) writeCertificate() error {
	if _, err := os.Stat(b.keystore()); err == nil {
		return nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "broker"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	public := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	both := append(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), public...)
	return errors.Join(os.WriteFile(b.Certificate(), public, 0o644), os.WriteFile(b.keystore(), both, 0o600))
}

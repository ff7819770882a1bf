// Package truststore reads the CA certificates that tierfs trusts, for stores and for Kafka, and
// describes the errors of certificates.
//
// A truststore is a PEM bundle, a JKS, JCEKS or PKCS12 file, or one DER certificate. Bundles often
// contain certificates that Java accepts and Go cannot parse. Such a certificate never keeps the
// others from being used, and the error of a connection that needs it says why it is unusable.
// Negative serial numbers are usable, through the godebug line in go.mod.
package truststore

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/tierfs/tierfs/internal/human"
)

// Decode returns these errors. Like its other errors, they continue a sentence that begins with the
// name of the file or setting.
var (
	// ErrPassword means that the password does not open the truststore.
	ErrPassword = errors.New("has another password")
	// ErrFormat means that the file is not a truststore.
	ErrFormat = errors.New("is not a JKS, PKCS12 or PEM file")
	// ErrEmpty means that the truststore has no certificate.
	ErrEmpty = errors.New("has no certificate")
)

// convert is the remedy for a keystore that cannot be read.
const convert = "use the output of `keytool -list -rfc -keystore FILE` instead"

// Store is the content of a truststore.
type Store struct {
	Certificates []*x509.Certificate // the usable ones; never empty
	unusable     []*x509.Certificate // see placeholder
}

// Decode reads a truststore, whose format it recognizes by the content. As in Java, an empty
// password skips the integrity check.
func Decode(file []byte, password string) (*Store, error) {
	encoded, err := split(file, password)
	if err != nil {
		return nil, err
	}
	if len(encoded) == 0 {
		return nil, ErrEmpty
	}
	var store Store
	var failure error
	for i, der := range encoded {
		certificate, err := Parse(der)
		if err != nil {
			failure = fmt.Errorf("entry %d: %w", i+1, err)
			store.unusable = append(store.unusable, placeholder(der, failure))
			continue
		}
		store.Certificates = append(store.Certificates, certificate)
	}
	if len(store.Certificates) == 0 {
		return nil, fmt.Errorf("has no usable certificate: %w", failure)
	}
	return &store, nil
}

// ReadFile reads a truststore for which no password is configured. If the file needs a password,
// ReadFile tries Java's default.
func ReadFile(name string) (*Store, error) {
	file, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	store, err := Decode(file, "")
	if errors.Is(err, ErrPassword) {
		store, err = Decode(file, "changeit")
	}
	if errors.Is(err, ErrPassword) {
		return nil, fmt.Errorf("%s %w than Java's default; %s", name, err, convert)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %w", name, err)
	}
	return store, nil
}

// split returns the DER encodings of the certificates in a truststore.
func split(file []byte, password string) ([][]byte, error) {
	switch content := human.Decode(file); {
	case bytes.HasPrefix(file, []byte(jksMagic)), bytes.HasPrefix(file, []byte(jceksMagic)):
		return splitJKS(file, password)
	case isPKCS12(file):
		return splitPKCS12(file, password)
	case strings.Contains(content, "-BEGIN "):
		return splitPEM(content), nil
	case subjectOf(file) != nil:
		return [][]byte{file}, nil
	}
	return nil, ErrFormat
}

// AddTo adds the certificates to a pool.
func (s *Store) AddTo(pool *x509.CertPool) {
	for _, certificate := range s.Certificates {
		pool.AddCert(certificate)
	}
	for _, certificate := range s.unusable {
		pool.AddCert(certificate)
	}
}

// placeholder stands for an unusable certificate in a pool. Its key has no algorithm, so it verifies
// nothing. The error of a chain that it has issued quotes its common name, which is the reason.
func placeholder(der []byte, reason error) *x509.Certificate {
	return &x509.Certificate{Raw: der, RawSubject: subjectOf(der), PublicKey: struct{}{}, Subject: pkix.Name{CommonName: reason.Error()}}
}

// Parse is like x509.ParseCertificate, but its error names the certificate.
func Parse(der []byte) (*x509.Certificate, error) {
	certificate, err := x509.ParseCertificate(der)
	if err == nil {
		return certificate, nil
	}
	var name pkix.RDNSequence
	if _, nameErr := asn1.Unmarshal(subjectOf(der), &name); nameErr != nil {
		return nil, fmt.Errorf("the certificate is damaged or incomplete: %w", err)
	}
	return nil, fmt.Errorf("the certificate %q is not supported: %w", name.String(), err)
}

// subjectOf returns the encoded subject of a certificate that may be invalid otherwise, or nil.
func subjectOf(der []byte) []byte {
	var certificate struct {
		Signed struct {
			Version                                      int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &certificate); err != nil {
		return nil
	}
	return certificate.Signed.Subject.FullBytes
}

// Explain adds to a verification error which certificate it is about. chain is what the server sent.
func Explain(chain []*x509.Certificate, err error) error {
	if len(chain) == 0 {
		return err
	}
	certificate := chain[0]
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Cert != nil {
		certificate = invalid.Cert
	}
	if unknown, ok := errors.AsType[x509.UnknownAuthorityError](err); ok && unknown.Cert != nil {
		certificate = unknown.Cert
	}
	return fmt.Errorf("%q, issued by %q: %w", certificate.Subject.String(), certificate.Issuer.String(), err)
}

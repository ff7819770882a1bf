package kafkaclient

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"golang.org/x/text/encoding/charmap"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/truststore"
)

// contents is what a keystore contains.
type contents struct {
	keys         []crypto.PrivateKey
	certificates []*x509.Certificate
	unusable     error // of the last certificate that could not be parsed
}

// passwords has the passwords of a keystore and of its keys.
type passwords struct{ store, key string }

// truststore returns the trusted certificates, or nil for those of the operating system.
func (p *properties) truststore() (*x509.CertPool, error) {
	raw, key, err := p.readStore(keyTrustLocation, keyTrustCertificates)
	if err != nil || key == "" {
		return nil, err
	}
	store, err := truststore.Decode(raw, p.get(keyTrustPassword))
	switch {
	case errors.Is(err, truststore.ErrPassword):
		return nil, p.errorf(key, "cannot be opened: %s is wrong or missing", keyTrustPassword)
	case err != nil:
		return nil, p.errorf(key, "%w", err)
	}
	pool := x509.NewCertPool()
	store.AddTo(pool)
	return pool, nil
}

// keystore returns the client's certificates, if it has any.
func (p *properties) keystore() (list []tls.Certificate, err error) {
	raw, key, err := p.readStore(keyStoreLocation, keyStoreKey, keyStoreChain)
	if err != nil || key == "" {
		return nil, err
	}
	password := p.get(keyStorePassword)
	c, err := decodeKeystore(raw, passwords{store: password, key: cmp.Or(p.get(keyKeyPassword), password)})
	if err != nil {
		return nil, p.errorf(key, "%w", err)
	}
	if len(c.certificates) == 0 {
		return nil, p.errorf(key, "%w", cmp.Or(c.unusable, truststore.ErrEmpty))
	}
	if len(c.keys) == 0 {
		return nil, p.errorf(key, "has no private key; a keystore needs the client's key and its certificate")
	}
	for _, private := range c.keys {
		chain := chainOf(private, c.certificates)
		if chain == nil && c.unusable != nil {
			return nil, p.errorf(key, "%w", c.unusable)
		}
		if chain == nil {
			return nil, p.errorf(key, "has a private key that matches none of the certificates; add the key's certificate")
		}
		list = append(list, tls.Certificate{PrivateKey: private, Certificate: chain})
	}
	return list, nil
}

// readStore returns the file that the setting location names, or the PEM text in the settings inline.
// key is the setting that it used, or "" if none is set.
func (p *properties) readStore(location string, inline ...string) (raw []byte, key string, err error) {
	hasInline := slices.ContainsFunc(inline, func(key string) bool { return p.get(key) != "" })
	switch {
	case hasInline && p.get(location) != "":
		return nil, "", p.errorf(location, "conflicts with %s; remove one of them", strings.Join(inline, " and "))
	case hasInline:
		for _, key := range inline {
			if !pemPattern.MatchString(p.get(key)) {
				return nil, "", p.errorf(key, `%w; end each line of it but the last with \`, errNoBlock)
			}
			raw = append(raw, p.get(key)+"\n"...)
		}
		return raw, inline[0], nil
	case p.get(location) == "":
		return nil, "", nil
	}
	raw, err = p.readNamed(p.get(location))
	if err != nil {
		return nil, "", p.errorf(location, "cannot be read: %w", err)
	}
	return raw, location, nil
}

// decodeKeystore recognizes the format by the content, because Java opens JKS and PKCS12 files with
// either type.
func decodeKeystore(raw []byte, pass passwords) (c contents, err error) {
	switch content := human.Decode(raw); {
	case bytes.HasPrefix(raw, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return decodeJKS(raw, pass)
	case strings.Contains(content, "-----BEGIN "):
		blocks, err := pemBlocks(content)
		if err != nil {
			return c, err
		}
		return decodePEM(blocks, pass)
	case bytes.HasPrefix(raw, []byte{0x30}): // an ASN.1 sequence
		return decodePKCS12(raw, pass)
	}
	return c, truststore.ErrFormat
}

func decodePKCS12(raw []byte, pass passwords) (c contents, err error) {
	key, first, others, err := pkcs12.DecodeChain(raw, pass.store)
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return c, fmt.Errorf("cannot be opened: %s is wrong or missing", keyStorePassword)
	} else if err != nil {
		return c, fmt.Errorf("is not a supported PKCS12 file; convert it to PEM or JKS: %w", err)
	}
	return contents{keys: []crypto.PrivateKey{key}, certificates: append(others, first)}, nil
}

func decodeJKS(raw []byte, pass passwords) (c contents, err error) {
	store, err := truststore.LoadJKS(raw, pass.store)
	if errors.Is(err, truststore.ErrPassword) {
		return c, fmt.Errorf("cannot be opened: %s is wrong, or the file is damaged", keyStorePassword)
	}
	if err != nil {
		return c, errors.New("is a damaged JKS file")
	}
	for _, alias := range store.Aliases() {
		chain, _ := store.GetPrivateKeyEntryCertificateChain(alias) // empty for a trusted certificate
		if trusted, err := store.GetTrustedCertificateEntry(alias); err == nil {
			chain = []keystore.Certificate{trusted.Certificate}
		} else if err := c.addJKSKey(store, alias, pass.key); err != nil {
			return c, err
		}
		for _, one := range chain {
			c.addCertificate(one.Content)
		}
	}
	return c, nil
}

func (c *contents) addJKSKey(store keystore.KeyStore, alias, password string) error {
	// The library takes each byte for one character. A password outside ISO-8859-1 counts as wrong.
	encoded, _ := charmap.ISO8859_1.NewEncoder().Bytes([]byte(password))
	entry, err := store.GetPrivateKeyEntry(alias, encoded)
	if err != nil {
		return fmt.Errorf("has a private key that cannot be decrypted: %s is wrong or missing", keyKeyPassword)
	}
	return c.addKey(x509.ParsePKCS8PrivateKey(entry.PrivateKey))
}

// addKey adds the result of parsing a key. The parser's error could quote a part of the key.
func (c *contents) addKey(key crypto.PrivateKey, err error) error {
	if err != nil {
		return errors.New("has a private key that is damaged, or is not an RSA, ECDSA or Ed25519 key")
	}
	c.keys = append(c.keys, key)
	return nil
}

// addCertificate adds a certificate. An unusable one is an error only if a key needs it.
func (c *contents) addCertificate(der []byte) {
	certificate, err := truststore.Parse(der)
	if err != nil {
		c.unusable = fmt.Errorf("has no usable certificate for its key: %w", err)
		return
	}
	c.certificates = append(c.certificates, certificate)
}

// chainOf returns the certificate of a key, followed by its issuers. It returns nil if the key has
// no certificate.
func chainOf(key crypto.PrivateKey, certificates []*x509.Certificate) (chain [][]byte) {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil
	}
	rest := slices.Clone(certificates)
	next := slices.IndexFunc(rest, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(signer.Public())
	})
	for next >= 0 {
		last := rest[next]
		chain = append(chain, last.Raw)
		rest = slices.DeleteFunc(rest, last.Equal)
		next = slices.IndexFunc(rest, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, last.RawIssuer)
		})
	}
	return chain
}

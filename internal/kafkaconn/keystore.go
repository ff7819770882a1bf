package kafkaconn

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"
)

// contents is what a keystore or a truststore contains.
type contents struct {
	keys         []crypto.PrivateKey
	certificates []*x509.Certificate
}

// passwords has the passwords of a store, and the names of their settings.
type passwords struct {
	store, storeSetting string
	key                 string
	skipKeys            bool // the store is a truststore
}

// truststore returns the trusted certificates, or nil for those of the operating system.
func (p *properties) truststore() (*x509.CertPool, error) {
	pass := passwords{store: p.get(keyTrustPassword), storeSetting: keyTrustPassword, skipKeys: true}
	c, key, err := p.readStore(keyTrustLocation, pass, keyTrustCertificates)
	if err != nil || key == "" {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, certificate := range c.certificates {
		pool.AddCert(certificate)
	}
	return pool, nil
}

// keystore returns the client's certificates, if it has any.
func (p *properties) keystore() (list []tls.Certificate, err error) {
	pass := passwords{store: p.get(keyStorePassword), storeSetting: keyStorePassword}
	pass.key = cmp.Or(p.get(keyKeyPassword), pass.store)
	c, key, err := p.readStore(keyStoreLocation, pass, keyStoreKey, keyStoreChain)
	if err != nil || key == "" {
		return nil, err
	}
	if len(c.keys) == 0 {
		return nil, p.errorf(key, "has no private key; a keystore needs the client's key and its certificate")
	}
	for _, private := range c.keys {
		chain := chainOf(private, c.certificates)
		if chain == nil {
			return nil, p.errorf(key, "has a private key that matches none of the certificates; add the key's certificate")
		}
		list = append(list, tls.Certificate{PrivateKey: private, Certificate: chain})
	}
	return list, nil
}

// readStore reads a store from the file that the setting location names, or from the PEM text in
// the settings inline. key is the setting that it used, or "" if none is set.
func (p *properties) readStore(location string, pass passwords, inline ...string) (c contents, key string, err error) {
	if slices.ContainsFunc(inline, func(key string) bool { return p.get(key) != "" }) {
		if p.get(location) != "" {
			return c, "", p.errorf(location, "conflicts with %s; remove one of them", strings.Join(inline, " and "))
		}
		var blocks []pemBlock
		for _, key := range inline {
			more, err := pemBlocks(p.get(key))
			if err != nil {
				return c, "", p.errorf(key, `%w; end each line of it but the last with \`, err)
			}
			blocks = append(blocks, more...)
		}
		key = inline[0]
		c, err = decodePEM(blocks, pass)
	} else if key = location; p.get(location) == "" {
		return c, "", nil
	} else {
		c, err = p.decodeFile(p.get(location), pass)
	}
	if err == nil && len(c.certificates) == 0 {
		err = errors.New("has no certificate")
	}
	if err != nil {
		return c, "", p.errorf(key, "%w", err)
	}
	return c, key, nil
}

// decodeFile reads a store. It recognizes the format by the content, because Java opens JKS and
// PKCS12 files with either type. A relative path is tried next to the properties file first.
func (p *properties) decodeFile(path string, pass passwords) (c contents, err error) {
	if beside := filepath.Join(filepath.Dir(p.file), path); !filepath.IsAbs(path) {
		if _, err := os.Stat(beside); err == nil {
			path = beside
		}
	}
	raw, err := readFile(path)
	if cause, ok := errors.AsType[*fs.PathError](err); ok && strings.ContainsAny(path, "= \n") {
		err = cause.Err // the value may be a key, or continue with the line of a password
	}
	if err != nil {
		return c, fmt.Errorf("cannot be read: %w", err)
	}
	switch text := decodeText(raw); {
	case bytes.HasPrefix(raw, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return decodeJKS(raw, pass)
	case strings.Contains(text, "-----BEGIN "):
		blocks, err := pemBlocks(text)
		if err != nil {
			return c, err
		}
		return decodePEM(blocks, pass)
	case bytes.HasPrefix(raw, []byte{0x30}): // an ASN.1 sequence
		return decodePKCS12(raw, pass)
	}
	return c, fmt.Errorf("names %s, which is not a JKS, PKCS12 or PEM file", path)
}

func decodePKCS12(raw []byte, pass passwords) (c contents, err error) {
	if pass.skipKeys {
		c.certificates, err = pkcs12.DecodeTrustStore(raw, pass.store)
	}
	if !pass.skipKeys || err != nil { // a keystore can also serve as the truststore
		key, first, others, keyErr := pkcs12.DecodeChain(raw, pass.store)
		if keyErr == nil {
			return contents{[]crypto.PrivateKey{key}, append(others, first)}, nil
		}
		err = cmp.Or(err, keyErr)
	}
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return c, fmt.Errorf("cannot be opened: %s is wrong or missing", pass.storeSetting)
	} else if err != nil {
		return c, fmt.Errorf("is not a supported PKCS12 file; convert it to PEM or JKS: %w", err)
	}
	return c, nil
}

func decodeJKS(raw []byte, pass passwords) (c contents, err error) {
	if end := len(raw) - sha1.Size; pass.store == "" && end > 0 {
		// Without a password, Java skips the integrity check. The library always makes it, so it
		// gets the digest for an empty password.
		digest := sha1.Sum(append([]byte("Mighty Aphrodite"), raw[:end]...))
		raw = slices.Concat(raw[:end], digest[:])
	}
	store := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if err := store.Load(bytes.NewReader(raw), latin1(pass.store)); err != nil {
		return c, fmt.Errorf("cannot be opened: %s is wrong, or the file is damaged: %w", pass.storeSetting, err)
	}
	for _, alias := range store.Aliases() {
		chain, _ := store.GetPrivateKeyEntryCertificateChain(alias) // empty for a trusted certificate
		if trusted, err := store.GetTrustedCertificateEntry(alias); err == nil {
			chain = []keystore.Certificate{trusted.Certificate}
		} else if pass.skipKeys {
			chain = chain[:min(1, len(chain))] // Java trusts the key's own certificate
		} else if err := c.addJKSKey(store, alias, pass.key); err != nil {
			return c, err
		}
		for _, one := range chain {
			if err := c.addCertificate(one.Content); err != nil {
				return c, err
			}
		}
	}
	return c, nil
}

func (c *contents) addJKSKey(store keystore.KeyStore, alias, password string) error {
	entry, err := store.GetPrivateKeyEntry(alias, latin1(password))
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

func (c *contents) addCertificate(der []byte) error {
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("has an invalid certificate: %w", err)
	}
	c.certificates = append(c.certificates, certificate)
	return nil
}

// latin1 encodes a password for the JKS library, which takes each byte for one character.
func latin1(password string) (b []byte) {
	for _, r := range password {
		b = append(b, byte(r))
	}
	return b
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
		chain, rest = append(chain, last.Raw), slices.DeleteFunc(rest, last.Equal)
		next = slices.IndexFunc(rest, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, last.RawIssuer) })
	}
	return chain
}

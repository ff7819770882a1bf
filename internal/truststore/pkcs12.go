package truststore

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"

	legacy "golang.org/x/crypto/pkcs12"
	"software.sslmate.com/src/go-pkcs12"
)

// typed is a ContentInfo, a SafeBag or a CertBag of RFC 7292.
type typed struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue `asn1:"explicit,tag:0"`
}

// pfx is a PKCS12 file without its MAC.
type pfx struct {
	Version int
	Content struct {
		Type  asn1.ObjectIdentifier
		Parts []byte `asn1:"explicit,tag:0"`
	}
}

func isPKCS12(file []byte) bool {
	_, err := asn1.Unmarshal(file, &struct{ Version int }{})
	return err == nil
}

// splitPKCS12 returns all certificates of a PKCS12 file. The library verifies the password, but
// refuses a whole file for one unusable certificate, for a second key, or for certificates without both a key
// and Java's trust attribute, as OpenSSL writes them. certificateBags reads such a file.
func splitPKCS12(file []byte, password string) ([][]byte, error) {
	certificates, err := pkcs12.DecodeTrustStore(file, password)
	if err == nil {
		return rawOf(certificates), nil
	}
	wrongPassword := errors.Is(err, pkcs12.ErrIncorrectPassword)
	if wrongPassword && password != "" {
		return nil, ErrPassword
	}
	if _, own, others, err := pkcs12.DecodeChain(file, password); err == nil {
		return rawOf(append(others, own)), nil
	}
	encoded := certificateBags(file, password)
	switch {
	case len(encoded) > 0:
		return encoded, nil
	case wrongPassword:
		return nil, ErrPassword
	}
	return nil, fmt.Errorf("is not a supported PKCS12 file; %s: %w", convert, err)
}

func rawOf(certificates []*x509.Certificate) (encoded [][]byte) {
	for _, certificate := range certificates {
		encoded = append(encoded, certificate.Raw)
	}
	return encoded
}

// certificateBags returns the certificates of a PKCS12 file, or nil if it cannot read all parts.
func certificateBags(file []byte, password string) (encoded [][]byte) {
	const certBag = "1.2.840.113549.1.12.10.1.3"
	var outer pfx
	var parts []typed
	if !unmarshal(file, &outer) || !unmarshal(outer.Content.Parts, &parts) {
		return nil
	}
	for _, part := range parts {
		var plain []byte
		if !unmarshal(part.Value.Bytes, &plain) {
			plain = decrypt(part.Value.Bytes, password)
		}
		var bags []typed
		if !unmarshal(plain, &bags) {
			certificates, ok := legacyCertificates(part, password)
			if !ok {
				return nil
			}
			encoded = append(encoded, certificates...)
		}
		for _, bag := range bags {
			var certificate typed
			var der []byte
			isCertificate := bag.Type.String() == certBag
			if isCertificate && unmarshal(bag.Value.Bytes, &certificate) && unmarshal(certificate.Value.Bytes, &der) {
				encoded = append(encoded, der)
			}
		}
	}
	return encoded
}

// legacyCertificates returns the certificates in a part that is encrypted with RC2 or 3DES. The
// library for those ciphers parses no certificate, but accepts only a file of two parts.
func legacyCertificates(part typed, password string) (encoded [][]byte, ok bool) {
	blocks, err := legacy.ToPEM(wrap(password, part, newData(nil)), password)
	for _, block := range blocks {
		if block.Type == "CERTIFICATE" {
			encoded = append(encoded, block.Bytes)
		}
	}
	return encoded, err == nil
}

// encryptedData is an EncryptedData of RFC 2315 with the parameters of PBES2 (RFC 8018).
type encryptedData struct {
	Version int
	Content struct {
		Type      asn1.ObjectIdentifier
		Algorithm struct {
			Type       asn1.ObjectIdentifier
			Parameters struct {
				Derivation struct {
					Type       asn1.ObjectIdentifier
					Parameters struct {
						Salt       []byte
						Iterations int
					}
				}
				Cipher struct {
					Type asn1.ObjectIdentifier
					IV   []byte
				}
			}
		}
		Ciphertext []byte `asn1:"tag:0"`
	}
}

// decrypt decrypts data with PBKDF2, HMAC-SHA256 and AES-256-CBC, and keeps the padding. For another
// scheme or a wrong password, the result is not valid ASN.1. The libraries offer PBES2 only for
// content that they also parse.
func decrypt(der []byte, password string) []byte {
	var data encryptedData
	if !unmarshal(der, &data) {
		return nil
	}
	scheme := data.Content.Algorithm.Parameters
	content := data.Content.Ciphertext
	key, err := pbkdf2.Key(sha256.New, password, scheme.Derivation.Parameters.Salt, scheme.Derivation.Parameters.Iterations, 32)
	if err != nil || len(scheme.Cipher.IV) != aes.BlockSize || len(content)%aes.BlockSize != 0 {
		return nil
	}
	block, _ := aes.NewCipher(key) // cannot fail for 32 bytes
	plain := make([]byte, len(content))
	cipher.NewCBCDecrypter(block, scheme.Cipher.IV).CryptBlocks(plain, content)
	return plain
}

// unmarshal parses the first value in der, and reports whether it has the type of v.
func unmarshal(der []byte, v any) bool {
	_, err := asn1.Unmarshal(der, v)
	return err == nil
}

package truststore

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"

	"golang.org/x/text/encoding/unicode"
)

// The PKCS12 libraries implement many ciphers, but decrypt only whole files. The functions here wrap
// encrypted data in a file (RFC 7292) that exists only in memory.

// WrapKey returns a PKCS12 file with an EncryptedPrivateKeyInfo and a certificate.
func WrapKey(encrypted []byte, certificate *x509.Certificate, password string) []byte {
	keyBag := newTyped(encrypted, 12, 10, 1, 2)
	certBag := newTyped(marshal(newTyped(marshal(certificate.Raw), 9, 22, 1)), 12, 10, 1, 3)
	return wrap(password, newData([]typed{keyBag, certBag}))
}

// wrap returns a PKCS12 file with the given parts. Its MAC protects nothing, so it has a fixed salt
// and one iteration.
func wrap(password string, parts ...typed) []byte {
	// Appendix B.2 derives the MAC key from the purpose 3, the salt and the password, each
	// repeated to fill whole blocks.
	const block = sha1.BlockSize
	purpose := bytes.Repeat([]byte{3}, block)
	salt := make([]byte, block)
	wide := utf16BE(password + "\x00")
	filled := bytes.Repeat(wide, block)[:(len(wide)+block-1)/block*block]
	macKey := sha1.Sum(slices.Concat(purpose, salt, filled))

	mac := hmac.New(sha1.New, macKey[:])
	mac.Write(marshal(parts))
	sha1ID := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 14, 3, 2, 26}}
	return marshal([]any{3, newData(parts), []any{[]any{sha1ID, mac.Sum(nil)}, salt, 1}})
}

// newTyped returns an encoded value with a type below the object identifier of PKCS.
func newTyped(value []byte, arcs ...int) typed {
	return typed{
		Type:  append(asn1.ObjectIdentifier{1, 2, 840, 113549, 1}, arcs...),
		Value: asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: value},
	}
}

// newData returns an unencrypted ContentInfo.
func newData(content []typed) typed { return newTyped(marshal(marshal(content)), 7, 1) }

func marshal(v any) []byte {
	der, _ := asn1.Marshal(v) // cannot fail for the types of this package
	return der
}

func utf16BE(s string) []byte {
	wide, _ := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewEncoder().Bytes([]byte(s)) // accepts any text
	return wide
}

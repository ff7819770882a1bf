package truststore

import (
	"bytes"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

const (
	jksMagic, jceksMagic = "\xfe\xed\xfe\xed", "\xce\xce\xce\xce"
	jksHeaderSize        = 12 // the magic, the version and the number of entries
)

// LoadJKS reads a JKS or JCEKS file, without its secret keys. As in Java, an empty password skips the
// integrity check.
//
// The library reads only JKS, always makes that check, and takes only passwords in ISO-8859-1. It
// therefore gets the entries as a JKS file with an empty password.
func LoadJKS(file []byte, password string) (keystore.KeyStore, error) {
	store := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	end := len(file) - sha1.Size
	if end < jksHeaderSize {
		return store, ErrFormat
	}
	if password != "" && !bytes.Equal(file[end:], jksDigest(file[:end], password)) {
		return store, ErrPassword
	}

	version, count, entries := file[4:8], binary.BigEndian.Uint32(file[8:]), file[jksHeaderSize:end]
	for secretKeys := 0; ; secretKeys++ {
		remaining := binary.BigEndian.AppendUint32(nil, count-uint32(len(store.Aliases())+secretKeys))
		content := slices.Concat([]byte(jksMagic), version, remaining, entries)
		unread := bytes.NewBuffer(append(content, jksDigest(content, "")...))
		if store.Load(unread, nil) == nil {
			return store, nil
		}

		// The library stops at a secret key, and keeps the entries before it.
		var found bool
		entries, found = afterSecretKey(unread.Next(max(unread.Len()-sha1.Size, 0)))
		if !found {
			return store, errors.New("is a damaged JKS or JCEKS file; " + convert)
		}
	}
}

// jksDigest returns the digest with which a JKS or JCEKS file ends.
func jksDigest(content []byte, password string) []byte {
	digest := sha1.Sum(slices.Concat(utf16BE(password), []byte("Mighty Aphrodite"), content))
	return digest[:]
}

// afterSecretKey skips a secret key of JCEKS. It is a serialized Java object, which has no length. Its last
// two fields both name the only cipher that JCEKS uses. The second is a string or a reference to the first.
func afterSecretKey(entries []byte) (rest []byte, found bool) {
	const cipherName, referenceSize = "t\x00\x16PBEWithMD5AndTripleDES", 5
	_, rest, _ = bytes.Cut(entries, []byte(cipherName))
	if len(rest) < referenceSize {
		return nil, false
	}
	if bytes.HasPrefix(rest, []byte(cipherName)) {
		return rest[len(cipherName):], true
	}
	return rest[referenceSize:], true
}

// splitJKS returns the certificates that Java trusts in a JKS or JCEKS file: the trusted ones, and
// each private key's own.
func splitJKS(file []byte, password string) (encoded [][]byte, err error) {
	store, err := LoadJKS(file, password)
	if err != nil {
		return nil, err
	}
	for _, alias := range store.Aliases() {
		if trusted, err := store.GetTrustedCertificateEntry(alias); err == nil {
			encoded = append(encoded, trusted.Certificate.Content)
		}
		chain, _ := store.GetPrivateKeyEntryCertificateChain(alias) // empty for a trusted certificate
		if len(chain) > 0 {
			encoded = append(encoded, chain[0].Content)
		}
	}
	return encoded, nil
}

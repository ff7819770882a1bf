package truststore

import (
	"bytes"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

const (
	jksMagic, jceksMagic = "\xfe\xed\xfe\xed", "\xce\xce\xce\xce"
	jksHeaderSize        = 12 // the magic, the version and the number of entries
	secretKeyTag         = "\x00\x00\x00\x03"
)

var errDamagedJKS = errors.New("is a damaged JKS or JCEKS file; " + convert)

// LoadJKS reads a JKS or JCEKS file, without its secret keys. As in Java, an empty password skips the
// integrity check.
//
// The library reads only JKS, always makes that check, and takes only passwords in ISO-8859-1. It
// therefore gets each entry as a JKS file with an empty password.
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
	header := slices.Concat([]byte(jksMagic), version, []byte{0, 0, 0, 1})
	for range count {
		var ok bool
		if bytes.HasPrefix(entries, []byte(secretKeyTag)) {
			entries, ok = afterSecretKey(entries)
		} else {
			entries, ok = loadEntry(store, header, entries)
		}
		if !ok {
			return store, errDamagedJKS
		}
	}
	if len(entries) > 0 {
		return store, errDamagedJKS
	}
	return store, nil
}

// loadEntry adds the first entry to store. header is that of a JKS file with one entry.
func loadEntry(store keystore.KeyStore, header, entries []byte) (rest []byte, ok bool) {
	// An entry has no length. This load fails at the digest, but shows how far the library has read.
	unread := bytes.NewReader(entries)
	padding := bytes.NewReader(make([]byte, sha1.Size))
	_ = keystore.New().Load(io.MultiReader(bytes.NewReader(header), unread, padding), nil)
	size := len(entries) - unread.Len() - padding.Len()
	if size <= 0 {
		return nil, false
	}

	content := slices.Concat(header, entries[:size])
	err := store.Load(bytes.NewReader(append(content, jksDigest(content, "")...)), nil)
	return entries[size:], err == nil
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

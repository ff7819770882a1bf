package truststore

import (
	"bytes"
	"crypto/sha1"
	"errors"
	"slices"

	"golang.org/x/crypto/cryptobyte"
)

const jksMagic, jceksMagic = "\xfe\xed\xfe\xed", "\xce\xce\xce\xce"

// These are the tags of the entries of a JKS or JCEKS file.
const (
	privateKeyEntry  = 1
	certificateEntry = 2
	secretKeyEntry   = 3 // only in JCEKS
)

// splitJKS returns the certificates that Java trusts in a JKS or JCEKS file: the trusted ones, and
// each private key's own. The keystore library reads neither JCEKS nor a password outside Latin-1.
func splitJKS(file []byte, password string) (encoded [][]byte, err error) {
	end := len(file) - sha1.Size
	if end < len(jksMagic) {
		return nil, ErrFormat
	}
	digest := sha1.Sum(slices.Concat(utf16BE(password), []byte("Mighty Aphrodite"), file[:end]))
	if password != "" && !bytes.Equal(digest[:], file[end:]) {
		return nil, ErrPassword
	}
	r := jksReader{rest: file[len(jksMagic):end]}
	r.version = r.number()
	for n := r.number(); n > 0 && !r.failed; n-- {
		if certificate := r.entry(); certificate != nil {
			encoded = append(encoded, certificate)
		}
	}
	if r.failed || !r.rest.Empty() {
		return nil, errors.New("is a damaged JKS or JCEKS file; " + convert)
	}
	return encoded, nil
}

// jksReader reads the fields of a JKS or JCEKS file. Its results are invalid once failed is set.
type jksReader struct {
	rest    cryptobyte.String
	version uint32
	failed  bool
}

func (r *jksReader) require(ok bool) { r.failed = r.failed || !ok }

// entry reads one entry, and returns its trusted certificate or nil.
func (r *jksReader) entry() (trusted []byte) {
	const dateSize = 8
	tag := r.number()
	r.skipString() // the alias
	r.require(r.rest.Skip(dateSize))
	switch tag {
	case certificateEntry:
		trusted = r.certificate()
	case privateKeyEntry:
		r.blob() // the key
		for n := r.number(); n > 0 && !r.failed; n-- {
			if certificate := r.certificate(); trusted == nil {
				trusted = certificate
			}
		}
	case secretKeyEntry:
		r.skipSealedKey()
	default:
		r.failed = true
	}
	return trusted
}

func (r *jksReader) certificate() []byte {
	if r.version > 1 {
		r.skipString() // the type
	}
	return r.blob()
}

// skipSealedKey skips a serialized Java object, which has no length. Its last two fields both name
// the only cipher that JCEKS uses. The second is a string or a reference to the first.
func (r *jksReader) skipSealedKey() {
	const cipherName, referenceSize = "t\x00\x16PBEWithMD5AndTripleDES", 5
	_, after, found := bytes.Cut(r.rest, []byte(cipherName))
	r.require(found)
	r.rest, found = bytes.CutPrefix(after, []byte(cipherName))
	r.require(found || r.rest.Skip(referenceSize))
}

func (r *jksReader) number() (n uint32) {
	r.require(r.rest.ReadUint32(&n))
	return n
}

func (r *jksReader) blob() (content []byte) {
	size := r.number()
	r.require(r.rest.ReadBytes(&content, int(size)))
	return content
}

func (r *jksReader) skipString() {
	var skipped cryptobyte.String
	r.require(r.rest.ReadUint16LengthPrefixed(&skipped))
}

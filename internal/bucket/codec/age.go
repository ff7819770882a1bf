package codec

import (
	"bytes"
	"context"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"filippo.io/age"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/tierfs/tierfs/internal/objstore"
)

// The age library writes and verifies the header. This package seals and opens the chunks of the
// payload itself, because the library cannot produce the same bytes twice, and needs several reads
// for one range.

const (
	ageMagic = "age-encryption.org/v1\n"
	// stanzaType is the type of the header's second stanza, which other programs ignore. Its
	// argument is the name of the key, and its body is the label.
	stanzaType = "tierfs"

	nonceSize = 16
	// HeaderSize is the size in bytes of an encrypted object's header together with its nonce.
	HeaderSize = 264 + nonceSize

	chunkSize  = 64 << 10
	tagSize    = chacha20poly1305.Overhead
	sealedSize = chunkSize + tagSize
)

// EncryptedSize returns the size of the encrypted object for size bytes of content.
func EncryptedSize(size int64) int64 {
	return HeaderSize + size + blockCount(size, chunkSize)*tagSize
}

// IsEncrypted reports whether b is the beginning of an encrypted object.
func IsEncrypted(b []byte) bool { return bytes.HasPrefix(b, []byte(ageMagic)) }

// payload seals and opens the chunks of one object. It is safe for concurrent use.
type payload struct {
	aead   cipher.AEAD
	chunks int64
}

func newPayload(fileKey, nonce []byte, chunks int64) (payload, error) {
	key, err := hkdf.Key(sha256.New, fileKey, nonce, "payload", chacha20poly1305.KeySize)
	if err != nil {
		return payload{}, err
	}
	aead, err := chacha20poly1305.New(key)
	return payload{aead, chunks}, err
}

// nonce returns an 11-byte chunk number, followed by the flag of the last chunk.
func (p payload) nonce(i int64) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSize)
	binary.BigEndian.PutUint64(nonce[3:], uint64(i))
	if i == p.chunks-1 {
		nonce[11] = 1
	}
	return nonce
}

func (p payload) seal(chunk []byte, i int64) []byte {
	return p.aead.Seal(chunk[:0], p.nonce(i), chunk, nil)
}

func (p payload) open(sealed []byte, i int64) ([]byte, error) {
	return p.aead.Open(sealed[:0], p.nonce(i), sealed, nil)
}

// labelRecipient adds the stanza with the label to a header, and captures the file key.
type labelRecipient struct {
	name    string
	label   Label
	fileKey []byte
}

func (r *labelRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	r.fileKey = slices.Clone(fileKey)
	return []*age.Stanza{{Type: stanzaType, Args: []string{r.name}, Body: r.label[:]}}, nil
}

// newHeader generates a random file key and nonce for size bytes of content.
func newHeader(key *Key, label Label, size int64) ([]byte, payload, error) {
	var header bytes.Buffer
	labeled := &labelRecipient{name: key.Name(), label: label}
	if _, err := age.Encrypt(&header, key.Identity.Recipient(), labeled); err != nil {
		return nil, payload{}, fmt.Errorf("write an age header: %w", err)
	}
	if header.Len() != HeaderSize {
		return nil, payload{}, fmt.Errorf("the age header has %d bytes instead of %d", header.Len(), HeaderSize)
	}
	p, err := newPayload(labeled.fileKey, header.Bytes()[HeaderSize-nonceSize:], blockCount(size, chunkSize))
	return header.Bytes(), p, err
}

// namedIdentity unwraps a file key with the key that the header names.
type namedIdentity struct {
	lookup    func(name string) (*Key, error)
	label     []byte
	lookupErr error
}

func (n *namedIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	if len(stanzas) != 2 || stanzas[1].Type != stanzaType || len(stanzas[1].Args) != 1 {
		return nil, errors.New("the header does not name its key")
	}
	name := stanzas[1].Args[0]
	if _, err := ParseRecipient(name); err != nil { // the checksum tells damage from a missing key
		return nil, errors.New("the name of the key is invalid")
	}
	key, err := n.lookup(name)
	n.label = stanzas[1].Body
	n.lookupErr = err
	if err != nil {
		return nil, err
	}
	return key.Identity.Unwrap(stanzas)
}

// OpenEncrypted verifies the header of an encrypted object, with one call of read. It returns the
// errors of read and of keys, and ErrCorrupt for invalid bytes or another label.
func OpenEncrypted(ctx context.Context, keys Keys, read ReadFunc, storedSize int64, label Label) (Decoder, error) {
	size := ContentSize(storedSize)
	if size == 0 {
		return nil, fmt.Errorf("%w: no encrypted object has %d bytes", ErrCorrupt, storedSize)
	}
	header, err := read(0, HeaderSize)
	if err != nil {
		return nil, err
	}
	identity := &namedIdentity{lookup: func(name string) (*Key, error) { return keys.Lookup(ctx, name) }}
	fileKey, err := age.DecryptHeader(header[:HeaderSize-nonceSize], identity)
	switch {
	case identity.lookupErr != nil:
		return nil, lookupError(identity.lookupErr)
	case err != nil:
		return nil, fmt.Errorf("%w: age header: %v", ErrCorrupt, err)
	case !bytes.Equal(identity.label, label[:]):
		return nil, fmt.Errorf("%w: the age header belongs to another object", ErrCorrupt)
	}
	p, err := newPayload(fileKey, header[HeaderSize-nonceSize:], blockCount(size, chunkSize))
	if err != nil {
		return nil, err
	}
	return p.decoder(size), nil
}

// lookupError keeps a fault of a key's object from being taken for one of the encrypted object, which
// a caller might then skip, replace or mark as damaged.
func lookupError(err error) error {
	if objstore.IsObjectFault(err) || errors.Is(err, objstore.ErrShort) {
		return fmt.Errorf("%w: the store's key objects cannot be read: %v", ErrKey, err)
	}
	return err
}

// decoder returns the Decoder for size bytes of content.
func (p payload) decoder(size int64) Decoder {
	storedSize := EncryptedSize(size)
	return &blocks{
		size: size, blockSize: chunkSize,
		start:     func(i int64) int64 { return min(HeaderSize+i*sealedSize, storedSize) },
		newDecode: func() (decodeFunc, func()) { return p.open, func() {} },
	}
}

// IsRecipient reports whether s is an age X25519 recipient in its canonical form.
func IsRecipient(s string) bool {
	r, err := ParseRecipient(s)
	return err == nil && r.String() == s
}

package codec

import (
	"fmt"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/objstore"
)

// A FileKey opens one encrypted object without its header: it is age's file key, followed by the
// nonce. It is a secret, and may be stored only inside another encrypted object.
type FileKey [fileKeySize + nonceSize]byte

const fileKeySize = 16

// FileKeyOf returns the FileKey of a body that [Encrypt] has returned for key.
func FileKeyOf(key *Key, encrypted objstore.Body) (*FileKey, error) {
	header, err := ReadFrom(encrypted.R)(0, HeaderSize)
	if err != nil {
		return nil, err
	}
	fileKey, err := age.DecryptHeader(header[:HeaderSize-nonceSize], key.Identity)
	if err != nil {
		return nil, fmt.Errorf("read an age header: %w", err)
	}
	var k FileKey
	copy(k[:fileKeySize], fileKey)
	copy(k[fileKeySize:], header[HeaderSize-nonceSize:])
	return &k, nil
}

// ContentSize is the inverse of [EncryptedSize]. It returns 0 if no encrypted object has that size.
func ContentSize(storedSize int64) int64 {
	size := storedSize - HeaderSize - blockCount(storedSize-HeaderSize, sealedSize)*tagSize
	if storedSize <= HeaderSize || size <= 0 || EncryptedSize(size) != storedSize {
		return 0
	}
	return size
}

// Open is [OpenEncrypted] without a request. The chunks of any other object fail to decode.
func (k *FileKey) Open(storedSize int64) (Decoder, error) {
	size := ContentSize(storedSize)
	if size == 0 {
		return nil, fmt.Errorf("%w: no encrypted object has %d bytes", ErrCorrupt, storedSize)
	}
	p, err := newPayload(k[:fileKeySize], k[fileKeySize:], blockCount(size, chunkSize))
	if err != nil {
		return nil, err
	}
	return p.decoder(size), nil
}

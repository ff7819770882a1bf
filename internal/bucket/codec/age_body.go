package codec

import (
	"bytes"
	"context"
	"crypto/subtle"
	"io"
	"path"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Encrypt returns content as an age file with a new random file key, for a PUT to store. It needs no
// disk space, and 256 KiB of memory per GiB: the result reads and seals the content again whenever
// it is read.
//
// Two ciphertexts under one key and nonce must never be revealed. Encrypt therefore records the
// Poly1305 tag of each chunk while it computes the result's checksums. The result seals a chunk in
// its own buffer, and fails with ErrChanged instead of returning any byte of a chunk with another
// tag. Other bytes with the same tag would be a forgery of the cipher.
//
// Encrypt itself fails with ErrChanged unless the content has its checksum; the file key is then
// discarded, and nothing that it sealed has left this function.
func Encrypt(ctx context.Context, sums *Checksums, key *Key, content objstore.Body, label Label) (objstore.Body, error) {
	header, p, err := newHeader(key, label, content.Size)
	if err != nil {
		return objstore.Body{}, err
	}
	e := &encrypted{payload: p, header: header, content: content, tags: make([][tagSize]byte, p.chunks)}
	_, _ = sums.Write(header)
	err = eachBlock(content, chunkSize, tagSize, func(chunk []byte, i int64) error {
		sealed := p.seal(chunk, i)
		copy(e.tags[i][:], sealed[len(chunk):])
		_, _ = sums.Write(sealed)
		return context.Cause(ctx)
	})
	if err != nil {
		return objstore.Body{}, err
	}
	return sums.Body(e), nil
}

// encrypted is the content of an age file.
type encrypted struct {
	payload
	header  []byte
	content objstore.Body
	tags    [][tagSize]byte // by chunk

	mu      sync.Mutex // guards the fields below
	buf     []byte
	sealed  []byte // the chunk that was read last, or nil
	current int64  // its number
}

func (e *encrypted) ReadAt(p []byte, off int64) (n int, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if off < HeaderSize {
		n = copy(p, e.header[off:])
	}
	for end := EncryptedSize(e.content.Size); n < len(p); {
		at := off + int64(n)
		if at >= end {
			return n, io.EOF
		}
		if err := e.load((at - HeaderSize) / sealedSize); err != nil {
			return n, err
		}
		n += copy(p[n:], e.sealed[(at-HeaderSize)%sealedSize:])
	}
	return n, nil
}

func (e *encrypted) load(i int64) error {
	if e.sealed != nil && e.current == i {
		return nil
	}
	e.sealed = nil
	if e.buf == nil {
		e.buf = make([]byte, min(chunkSize, e.content.Size)+tagSize)
	}
	chunk := e.buf[:min(chunkSize, e.content.Size-i*chunkSize)]
	if err := readContent(e.content.R, chunk, i*chunkSize); err != nil {
		return err
	}
	sealed := e.seal(chunk, i)
	if subtle.ConstantTimeCompare(sealed[len(chunk):], e.tags[i][:]) != 1 {
		clear(sealed)
		return ErrChanged
	}
	e.sealed = sealed
	e.current = i
	return nil
}

// LabelOf returns the label of an object that belongs to no segment's upload. Only the last element
// of the key counts, so that a bucket can be copied to another prefix.
func LabelOf(objectKey string) Label { return xxh3.HashString128(path.Base(objectKey)).Bytes() }

// Seal returns the bytes to store for a small object: b itself, or b encrypted if the keys
// have an active key.
func Seal(ctx context.Context, keys Keys, objectKey string, b []byte) ([]byte, error) {
	key, err := keys.Active(ctx)
	if err != nil {
		return nil, err
	} else if key == nil {
		return b, nil
	}
	header, p, err := newHeader(key, LabelOf(objectKey), int64(len(b)))
	if err != nil {
		return nil, err
	}
	sealed := append(make([]byte, 0, EncryptedSize(int64(len(b)))), header...)
	err = eachBlock(objstore.BytesBody(b), chunkSize, tagSize, func(chunk []byte, i int64) error {
		sealed = append(sealed, p.seal(chunk, i)...)
		return nil
	})
	return sealed, err
}

// Unseal is the inverse of [Seal]. It returns an object that is not encrypted as it is, and fails
// like [OpenEncrypted].
func Unseal(ctx context.Context, keys Keys, objectKey string, stored []byte) ([]byte, error) {
	if !IsEncrypted(stored) {
		return stored, nil
	}
	read := ReadFrom(bytes.NewReader(stored))
	d, err := OpenEncrypted(ctx, keys, read, int64(len(stored)), LabelOf(objectKey))
	if err != nil {
		return nil, err
	}
	return DecodeAll(d, stored)
}

// DecodeAll returns the content of a whole object. The caller limits d.Size.
func DecodeAll(d Decoder, stored []byte) ([]byte, error) {
	off, n := d.Locate(0, d.Size())
	content := make([]byte, d.Size())
	if _, err := io.ReadFull(d.Decode(bytes.NewReader(stored[off:off+n]), 0, d.Size()), content); err != nil {
		return nil, err
	}
	return content, nil
}

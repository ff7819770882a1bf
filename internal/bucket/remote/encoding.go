package remote

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/marker"
)

// These are the encoding numbers in markers and metadata. An object that is both compressed and
// encrypted has Compressed|Encrypted: it is a zstd stream inside an age file.
const (
	Plain      uint32 = 0
	Compressed uint32 = 1
	Encrypted  uint32 = 2
)

var (
	// ErrCorrupt means that the bytes of an encoded object cannot be decoded. It matches
	// objstore.ErrChecksum.
	ErrCorrupt = codec.ErrCorrupt

	// ErrNewerObject means that an object has an unknown format version or encoding.
	ErrNewerObject = errors.New("the object was written by a later version of tierfs, in a format that this version cannot read")
)

// IsEncrypted reports whether the objects of an upload are encrypted, and its digest is keyed.
func IsEncrypted(rec marker.Marker) bool {
	return rec.Encoding == Encrypted || rec.Encoding == Compressed|Encrypted
}

// HasDigest reports whether content with the XXH3-128 plain is the segment. The marker of an
// encrypted upload has a keyed digest, so the result is false as long as its key is not loaded. A
// read of the object loads the key.
func (s Segment) HasDigest(store *bucket.Bucket, plain marker.Digest) bool {
	if !IsEncrypted(s.Marker) {
		return plain == s.Marker.LogHash
	}
	for _, key := range store.Keys().Loaded() {
		if key.Digest(plain) == s.Marker.LogHash {
			return true
		}
	}
	return false
}

// labelOf returns the label of an upload's object. It depends only on the segment, so that an
// object can be copied to another key.
func labelOf(rec marker.Marker, suffix string) codec.Label {
	le := binary.LittleEndian
	b := append(le.AppendUint64(le.AppendUint64(nil, rec.Start), uint64(rec.Size)), rec.LogHash[:]...)
	return xxh3.Hash128(append(b, suffix...)).Bytes()
}

// A layer opens one of the formats in which an object is wrapped. size is that of the layer's
// content, or 0 if it is unknown.
type layer func(ctx context.Context, read codec.ReadFunc, storedSize, size int64, label codec.Label) (codec.Decoder, error)

// layersOf returns the layers of an encoding other than Plain, the outermost first.
func layersOf(store *bucket.Bucket, encoding uint32) ([]layer, error) {
	decrypt := func(ctx context.Context, read codec.ReadFunc, storedSize, _ int64, label codec.Label) (codec.Decoder, error) {
		return codec.OpenEncrypted(ctx, store.Keys(), read, storedSize, label)
	}
	decompress := func(_ context.Context, read codec.ReadFunc, storedSize, size int64, label codec.Label) (codec.Decoder, error) {
		return codec.OpenCompressed(store.Compression().Decoders(), read, storedSize, size, label)
	}
	switch encoding {
	case Compressed:
		return []layer{decompress}, nil
	case Encrypted:
		return []layer{decrypt}, nil
	case Compressed | Encrypted:
		return []layer{decrypt, decompress}, nil
	}
	return nil, fmt.Errorf("%w: encoding %d", ErrNewerObject, encoding)
}

// encodedObject is an object whose layers can be opened.
type encodedObject struct {
	layers     []layer
	label      codec.Label
	storedSize int64
	size       int64 // of the content; 0 for a sidecar object, whose marker does not record it
}

// open returns the object's decoder and its table. The table consists of the bytes that the layers
// have read, in that order: age's header, and zstd's seek table.
func (o encodedObject) open(ctx context.Context, read codec.ReadFunc) (d codec.Decoder, table []byte, err error) {
	d, err = o.openLayers(ctx, func(outer codec.Decoder, off, n int64) (b []byte, err error) {
		if outer == nil {
			b, err = read(off, n)
		} else {
			b, err = readDecoded(outer, read, off, n)
		}
		table = append(table, b...)
		return b, err
	})
	return d, table, err
}

// openTable returns the object's decoder without a request, given a table that open has returned.
func (o encodedObject) openTable(ctx context.Context, table []byte) (codec.Decoder, error) {
	return o.openLayers(ctx, func(_ codec.Decoder, _, n int64) (b []byte, err error) {
		if n > int64(len(table)) {
			return nil, fmt.Errorf("%w: the copy of its table is too short", ErrCorrupt)
		}
		b, table = table[:n], table[n:]
		return b, nil
	})
}

// openLayers calls read for the bytes of each layer. outer decodes those from the object; it is nil
// for the outermost layer.
func (o encodedObject) openLayers(ctx context.Context, read func(outer codec.Decoder, off, n int64) ([]byte, error)) (codec.Decoder, error) {
	var outer codec.Decoder
	storedSize := o.storedSize
	for i, open := range o.layers {
		size := o.size
		if i < len(o.layers)-1 {
			size = 0
		}
		readOuter := func(off, n int64) ([]byte, error) { return read(outer, off, n) }
		d, err := open(ctx, readOuter, storedSize, size, o.label)
		if err != nil {
			return nil, err
		}
		if outer != nil {
			d = nested{outer, d}
		}
		outer = d
		storedSize = d.Size()
	}
	switch size := outer.Size(); {
	case o.size != 0 && size != o.size:
		return nil, fmt.Errorf("%w: it decodes to %d bytes instead of %d", ErrCorrupt, size, o.size)
	case o.size == 0 && size > MaxSidecarSize:
		return nil, fmt.Errorf("%w: it decodes to %d bytes; the maximum is %d", ErrCorrupt, size, MaxSidecarSize)
	}
	return outer, nil
}

// readDecoded returns n bytes of d's content at off, with one call of read.
func readDecoded(d codec.Decoder, read codec.ReadFunc, off, n int64) ([]byte, error) {
	stored, err := read(d.Locate(off, n))
	if err != nil {
		return nil, err
	}
	b := make([]byte, n)
	_, err = io.ReadFull(d.Decode(bytes.NewReader(stored), off, n), b)
	return b, err
}

// nested decodes an object whose outer layer contains an inner one.
type nested struct{ outer, inner codec.Decoder }

func (d nested) Size() int64 { return d.inner.Size() }

func (d nested) Locate(off, n int64) (storedOff, storedN int64) {
	return d.outer.Locate(d.inner.Locate(off, n))
}

func (d nested) Decode(stored io.Reader, off, n int64) io.Reader {
	innerOff, innerN := d.inner.Locate(off, n)
	return d.inner.Decode(d.outer.Decode(stored, innerOff, innerN), off, n)
}

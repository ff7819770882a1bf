// Package remotetest provides an encoding for tests, which changes both the length and the bytes of
// an object. Code outside package remote that takes an object for its segment fails with it.
package remotetest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/format/codec"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/objstore"
)

// FrameSize is the number of content bytes in a frame. It is a prime, so that frames are aligned
// with no page, block or chunk.
const FrameSize = 1021

const (
	crcSize    = 4
	footerSize = 8 + crcSize
)

// Frames is an encoding with the structure of a seekable compressed stream. An object consists of
//
//	frames  each FrameSize bytes of content, without trailing zeros, masked, and sealed
//	table   the end position of each frame, u64, sealed
//	footer  the size of the content, u64, sealed
//
// where a sealed part is followed by the CRC-32 of its bytes. Objects are therefore larger than
// their content, unless that has long runs of zeros.
type Frames struct {
	// Decoded counts the ranges that were decoded from a store's response.
	Decoded atomic.Int64

	cycle   []uint32
	uploads atomic.Int64
}

// Encode implements bucket.TestEncoding. It keeps the whole object in memory.
func (*Frames) Encode(content objstore.Body) (objstore.Body, error) {
	size := content.Size
	plain, err := codec.ReadFrom(content.R)(0, size)
	if err != nil {
		return objstore.Body{}, err
	} else if objstore.BytesBody(plain).CRC64NVME != content.CRC64NVME {
		return objstore.Body{}, remote.ErrChanged
	}
	var object, table []byte
	for off := int64(0); off < size; off += FrameSize {
		frame := slices.Clone(plain[off:min(off+FrameSize, size)])
		object = append(object, seal(mask(bytes.TrimRight(frame, "\x00"), off))...)
		table = binary.LittleEndian.AppendUint64(table, uint64(len(object)))
	}
	object = append(object, seal(table)...)
	object = append(object, seal(binary.LittleEndian.AppendUint64(nil, uint64(size)))...)
	return objstore.BytesBody(object), nil
}

// Open implements bucket.TestEncoding, with two reads.
func (f *Frames) Open(read codec.ReadFunc, storedSize int64) (codec.Decoder, error) {
	readSealed := func(end, n int64) ([]byte, error) {
		if n > end {
			return nil, fmt.Errorf("%w: the object is too short", remote.ErrCorrupt)
		}
		b, err := read(end-n, n)
		if err != nil {
			return nil, err
		}
		return unseal(b)
	}
	footer, err := readSealed(storedSize, footerSize)
	if err != nil {
		return nil, err
	}
	d := &decoder{frames: f, size: int64(binary.LittleEndian.Uint64(footer)), starts: []int64{0}}
	table, err := readSealed(storedSize-footerSize, (d.size+FrameSize-1)/FrameSize*8+crcSize)
	if err != nil {
		return nil, err
	}
	for ; len(table) > 0; table = table[8:] {
		d.starts = append(d.starts, int64(binary.LittleEndian.Uint64(table)))
	}
	return d, nil
}

type decoder struct {
	frames *Frames
	size   int64
	starts []int64 // the stored position of each frame, and the end of the last frame
}

func (d *decoder) Size() int64 { return d.size }

func (d *decoder) Locate(off, n int64) (storedOff, storedN int64) {
	storedOff = d.starts[off/FrameSize]
	return storedOff, d.starts[(off+n-1)/FrameSize+1] - storedOff
}

func (d *decoder) Decode(stored io.Reader, off, n int64) io.Reader {
	if _, ofStore := stored.(io.Closer); ofStore {
		d.frames.Decoded.Add(1)
	}
	return io.LimitReader(&frameReader{decoder: d, stored: stored, pos: off}, n)
}

// frameReader decodes one frame after the other.
type frameReader struct {
	*decoder
	stored io.Reader
	pos    int64  // in the content
	rest   []byte // the content from pos to the end of its frame
}

func (r *frameReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		i := r.pos / FrameSize
		sealed := make([]byte, r.starts[i+1]-r.starts[i])
		if _, err := io.ReadFull(r.stored, sealed); err != nil {
			return 0, err
		}
		masked, err := unseal(sealed)
		if err != nil {
			return 0, err
		}
		frame := make([]byte, min(FrameSize, r.size-i*FrameSize))
		copy(frame, mask(masked, i*FrameSize))
		r.rest = frame[r.pos%FrameSize:]
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	r.pos += int64(n)
	return n, nil
}

// mask changes every byte of b in place, depending on its position. It is its own inverse.
func mask(b []byte, off int64) []byte {
	for i := range b {
		b[i] ^= byte((off+int64(i))%255 + 1)
	}
	return b
}

func seal(b []byte) []byte { return binary.LittleEndian.AppendUint32(b, crc32.ChecksumIEEE(b)) }

func unseal(b []byte) ([]byte, error) {
	n := len(b) - crcSize
	if crc32.ChecksumIEEE(b[:n]) != binary.LittleEndian.Uint32(b[n:]) {
		return nil, fmt.Errorf("%w: wrong CRC", remote.ErrCorrupt)
	}
	return b[:n], nil
}

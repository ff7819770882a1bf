package codec

import (
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
)

const (
	// decodeSpare is the capacity after a decoded frame that lets the decoder use wide copies.
	decodeSpare = 64
	// maxIdleDecoders limits the memory of [Decoders] to about 4 MiB.
	maxIdleDecoders = 4
)

// Decoders keeps a few idle zstd decoders, because creating one takes as long as decoding a frame.
// A nil *Decoders keeps none.
type Decoders struct{ idle chan *frameDecoder }

// NewDecoders returns an empty pool.
func NewDecoders() *Decoders { return &Decoders{make(chan *frameDecoder, maxIdleDecoders)} }

func (d *Decoders) get() *frameDecoder {
	if d != nil {
		select {
		case decoder := <-d.idle:
			return decoder
		default:
		}
	}
	return new(frameDecoder)
}

func (d *Decoders) put(decoder *frameDecoder) {
	if d != nil {
		select {
		case d.idle <- decoder:
		default:
		}
	}
}

// frameDecoder decodes frames in bounded memory, whatever their headers claim. It starts no
// goroutine, and is not safe for concurrent use.
type frameDecoder struct {
	decoder *zstd.Decoder
	buf     []byte
}

// decode returns the content of a frame, which is valid until the next call.
func (f *frameDecoder) decode(frame []byte) (content []byte, err error) {
	if f.decoder == nil {
		f.decoder, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true),
			zstd.WithDecoderMaxWindow(FrameSize), zstd.WithDecoderMaxMemory(FrameSize))
		if err != nil {
			return nil, err
		}
		f.buf = make([]byte, FrameSize+decodeSpare)
	}
	var header zstd.Header
	if err := header.Decode(frame); err != nil {
		return nil, err
	} else if !header.HasCheckSum {
		return nil, errors.New("the frame has no checksum")
	}
	return f.decoder.DecodeAll(frame, f.buf[:0])
}

// OpenCompressed reads the seek table of a compressed object. size is that of the content, and saves
// the first of two calls of read; it is 0 if unknown. OpenCompressed returns the errors of read, and
// ErrCorrupt for invalid bytes or another label.
func OpenCompressed(decoders *Decoders, read ReadFunc, storedSize, size int64, label Label) (Decoder, error) {
	t, err := readTable(read, storedSize, size, label)
	if err != nil {
		return nil, err
	}
	return &blocks{
		size: t.size, blockSize: FrameSize,
		start: func(i int64) int64 { return t.starts[i] },
		newDecode: func() (decodeFunc, func()) {
			decoder := decoders.get()
			return func(frame []byte, i int64) ([]byte, error) {
				// The decoder compares the content with the frame's checksum.
				if frameChecksum(frame) != t.checksums[i] {
					return nil, fmt.Errorf("the frame at %d is not the one in the seek table", t.starts[i])
				}
				return decoder.decode(frame)
			}, func() { decoders.put(decoder) }
		},
	}, nil
}

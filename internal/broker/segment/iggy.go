package segment

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/zeebo/xxh3"
)

const (
	iggyHeaderSize  = 256
	iggyFlags       = 52 // the position of the flags in a header
	iggyFrameHeader = 48
	iggyMaxBatch    = 64<<20 + iggyHeaderSize
	iggyFrameWhole  = 64 << 10 // a frame up to this size is hashed in a single call
)

// These are the flags of a batch. A "placed" batch (2) is only in topics that Iggy tiers itself.
const (
	iggyProducer = 1 // the header names an idempotent producer
	iggyLinked   = 4 // another cluster has written the batch
	iggyAfterGap = 8 // a linked batch skips offsets, and the header has the first of them
)

// iggy is the format of Iggy's segments.
var iggy = codec{
	name:               "iggy",
	headerSize:         iggyHeaderSize,
	parse:              parseIggy,
	mayBegin:           mayBeginIggy,
	newVerifier:        func() verifier { return new(iggyVerifier).verify },
	startsAtBaseOffset: true,
	index:              indexCodec{entrySize: 24, entry: iggyEntry},
}

func mayBeginIggy(h []byte) bool {
	if len(h) < iggyHeaderSize {
		return false
	}
	length := binary.LittleEndian.Uint64(h[32:])
	return iggyHeaderSize <= length && length <= iggyMaxBatch && iggyReservedZero(h)
}

// parseIggy decodes a batch header and leaves Position unset.
func parseIggy(h []byte) (Batch, error) {
	if len(h) < iggyHeaderSize {
		return Batch{}, fmt.Errorf("%w: %d bytes of a header", ErrTorn, len(h))
	}
	le := binary.LittleEndian
	base := le.Uint64(h[8:])
	length := le.Uint64(h[32:])
	messages := uint64(le.Uint32(h[48:]))
	switch {
	case length < iggyHeaderSize || length > iggyMaxBatch:
		return Batch{}, fmt.Errorf("%w: length %d", ErrNotBatch, length)
	case messages == 0 || messages*iggyFrameHeader > length-iggyHeaderSize:
		return Batch{}, fmt.Errorf("%w: %d messages in %d bytes", ErrNotBatch, messages, length)
	case base > math.MaxUint64-(messages-1):
		return Batch{}, fmt.Errorf("%w: base offset %d, %d messages", ErrNotBatch, base, messages)
	case !iggyReservedZero(h[:iggyHeaderSize]):
		return Batch{}, fmt.Errorf("%w: reserved bytes of the header are not zero", ErrNotBatch)
	}
	stamp := int64(min(le.Uint64(h[16:]), math.MaxInt64))
	return Batch{Size: int64(length), Base: base, Last: base + messages - 1, FirstTimestamp: stamp, MaxTimestamp: stamp}, nil
}

// iggyReservedZero reports whether the header bytes that no checksum covers are all zero.
func iggyReservedZero(h []byte) bool {
	flags := h[iggyFlags]
	isKnown := flags&^(iggyProducer|iggyLinked|iggyAfterGap) == 0 && flags&(iggyLinked|iggyAfterGap) != iggyAfterGap
	return isKnown && zeros(h[53:56]) && zeros(h[66:68]) && zeros(h[80:]) &&
		(flags&iggyProducer != 0 || zeros(h[56:72])) &&
		(flags&iggyAfterGap != 0 || zeros(h[72:80]))
}

func zeros(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}

// An iggyVerifier contains the hashers of the current batch and the current frame.
type iggyVerifier struct{ batch, frame xxh3.Hasher }

func (v *iggyVerifier) verify(w *window, b Batch) error {
	h, err := w.peek(iggyHeaderSize)
	if err != nil {
		return err
	}
	want := binary.LittleEndian.Uint64(h[40:])
	v.batch.Reset()
	_, _ = v.batch.Write(h[:40])
	_, _ = v.batch.Write(h[48:iggyFlags])
	flags := h[iggyFlags]
	if flags&iggyProducer != 0 {
		_, _ = v.batch.Write([]byte{iggyProducer})
		_, _ = v.batch.Write(h[56:66]) // id and epoch
		_, _ = v.batch.Write(h[68:72]) // sequence
	}
	if flags&iggyLinked != 0 {
		_, _ = v.batch.Write([]byte{flags &^ iggyProducer})
	}
	if flags&iggyAfterGap != 0 {
		_, _ = v.batch.Write(h[72:80])
	}
	w.skip(iggyHeaderSize)
	left := b.Size - iggyHeaderSize
	for i := range b.Last - b.Base + 1 {
		n, err := v.verifyFrame(w, i, left)
		if err != nil {
			return fmt.Errorf("message %d: %w", b.Base+i, err)
		}
		left -= n
	}
	if left != 0 {
		return fmt.Errorf("%w: %d bytes after its last message", ErrNotBatch, left)
	}
	if sum := v.batch.Sum64(); sum != want {
		return fmt.Errorf("%w: XXH3 is %016x, the header says %016x", ErrChecksum, sum, want)
	}
	return nil
}

// verifyFrame consumes frame number i of a batch, adds the frame's checksum to the batch's
// checksum, and returns the frame's size. left is the number of unconsumed bytes in the batch.
func (v *iggyVerifier) verifyFrame(w *window, i uint64, left int64) (int64, error) {
	if left < iggyFrameHeader {
		return 0, fmt.Errorf("%w: the batch is too short for its message count", ErrNotBatch)
	}
	h, err := w.peek(iggyFrameHeader)
	if err != nil {
		return 0, err
	}
	le := binary.LittleEndian
	want := le.Uint64(h)
	size := iggyFrameHeader + int64(le.Uint32(h[32:])) + int64(le.Uint32(h[36:]))
	switch {
	case size > left:
		return 0, fmt.Errorf("%w: a message of %d bytes in %d", ErrNotBatch, size, left)
	case uint64(le.Uint32(h[24:])) != i:
		return 0, fmt.Errorf("%w: offset delta %d", ErrNotBatch, le.Uint32(h[24:]))
	case le.Uint64(h[40:]) != 0:
		return 0, fmt.Errorf("%w: the end of the message header is not zero", ErrNotBatch)
	}
	_, _ = v.batch.Write(h[:8])
	sum, err := v.hashFrame(w, size)
	if err != nil {
		return 0, err
	}
	if sum != want {
		return 0, fmt.Errorf("%w: XXH3 is %016x, the message says %016x", ErrChecksum, sum, want)
	}
	return size, nil
}

// hashFrame consumes a frame of size bytes and returns the XXH3-64 of all but its first 8 bytes.
func (v *iggyVerifier) hashFrame(w *window, size int64) (uint64, error) {
	if size <= iggyFrameWhole {
		p, err := w.peek(int(size))
		if err != nil {
			return 0, err
		}
		sum := xxh3.Hash(p[8:])
		w.skip(int(size))
		return sum, nil
	}
	v.frame.Reset()
	w.skip(8)
	for left := size - 8; left > 0; {
		p, err := w.read(left)
		if err != nil {
			return 0, err
		}
		_, _ = v.frame.Write(p)
		left -= int64(len(p))
	}
	return v.frame.Sum64(), nil
}

func iggyEntry(b []byte) (offset uint64, position int64) {
	return binary.LittleEndian.Uint64(b), int64(min(binary.LittleEndian.Uint64(b[16:]), math.MaxInt64))
}

package segment

import "fmt"

// Format identifies the byte layout of a segment.
type Format uint8

// The supported formats. The zero Format is invalid.
const (
	Kafka   Format = iota + 1 // record batches, and legacy messages (magic 0 and 1)
	Iggy                      // batches of message frames
	Generic                   // opaque bytes without batch boundaries
)

// codecs maps each Format to its codec. To add a format, declare its codec in a file of its own,
// and add a constant above and an entry here. The tests then report missing fields.
var codecs = [...]*codec{Kafka: &kafkaCodec, Iggy: &iggy, Generic: &generic}

// A codec describes a format. For a format without batches, every field except name is zero.
type codec struct {
	name string

	// headerSize is the maximum number of bytes that parse needs, or 0 if the format has no
	// batches.
	headerSize int
	// parse decodes a batch header and leaves Position unset. h is shorter than headerSize only at
	// the end of the data.
	parse func(h []byte) (Batch, error)
	// mayBegin rules out nearly all positions at which parse fails or finds an implausible batch. A search
	// for batches in damaged data calls it for every byte, so it must be cheap.
	mayBegin func(h []byte) bool
	// unchecked is the number of leading bytes of a batch that no checksum covers.
	unchecked int
	// newVerifier returns a verifier for a single pass over consecutive batches.
	newVerifier func() verifier
	// startsAtBaseOffset is set if the first batch must begin exactly at the base offset in the file
	// name.
	startsAtBaseOffset bool

	index indexCodec
}

// A verifier consumes the batch b, which starts at the window's position, and verifies the batch's
// checksums.
type verifier func(w *window, b Batch) error

// generic is the codec for opaque bytes.
var generic = codec{name: "generic"}

// codec returns the format's codec, or nil if the format is unknown.
func (f Format) codec() *codec {
	if int(f) < len(codecs) {
		return codecs[f]
	}
	return nil
}

// batchCodec is like codec, but returns ErrFormat if the format has no batches.
func (f Format) batchCodec() (*codec, error) {
	if c := f.codec(); c != nil && c.headerSize > 0 {
		return c, nil
	}
	return nil, fmt.Errorf("%w: %s has no batches", ErrFormat, f)
}

// String returns the format's name in lower case.
func (f Format) String() string {
	if c := f.codec(); c != nil {
		return c.name
	}
	return "unknown format"
}

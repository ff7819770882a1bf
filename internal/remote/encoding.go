package remote

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tierfs/tierfs/objstore"
)

// Plain is the encoding number of an object that is stored as it is.
const Plain uint32 = 0

var (
	// ErrCorrupt means that the bytes of an encoded object cannot be decoded. It matches
	// objstore.ErrChecksum.
	ErrCorrupt = fmt.Errorf("corrupt encoded object: %w", objstore.ErrChecksum)

	// ErrLaterObject means that an object has an unknown format version or encoding.
	ErrLaterObject = errors.New("the object was written by a later version of tierfs, in a format that this version cannot read")
)

// An Encoding transforms the content of an object, which is a segment or its sidecar files, into
// the bytes that are stored. An encoded object must be decodable without any other object of its
// upload. The methods may be called in parallel.
type Encoding interface {
	// Encode returns the stored bytes of size bytes of content, and their number. The result is
	// read once for its checksums and again for every PUT, and may read content each time. The
	// content may change in between: the upload then fails its checksum or its commit.
	Encode(ctx context.Context, content io.ReaderAt, size int64) (stored io.ReaderAt, storedSize int64, err error)

	// Open reads the headers and tables that are needed to decode ranges of an object. Each call
	// of read is one GET. Open returns the errors of read, and ErrCorrupt for invalid bytes.
	Open(ctx context.Context, read func(off, n int64) ([]byte, error), storedSize int64) (Decoder, error)
}

// A Decoder decodes ranges of one object. It makes no requests itself, so a range costs one GET.
// The methods may be called in parallel, and only with a non-empty range inside the content.
type Decoder interface {
	// Size returns the size of the content in bytes.
	Size() int64

	// Locate returns the range of stored bytes that is needed for n bytes of content at off.
	Locate(off, n int64) (storedOff, storedN int64)

	// Decode returns a reader of n bytes of content at off, given the range that Locate returned.
	// The reader returns the errors of stored, and ErrCorrupt for invalid bytes.
	Decode(stored io.Reader, off, n int64) io.Reader
}

// Encodings are the encodings of a store. The zero value reads and writes only plain objects.
type Encodings struct {
	// Known has the encodings that can be read, by the number that markers and metadata record.
	Known map[uint32]Encoding
	// Choose returns the encoding of a new upload: Plain or a key of Known. It may be called in
	// parallel. If it is nil, all uploads are plain.
	Choose func(Content) uint32
}

// encodingStore passes all requests through unchanged.
type encodingStore struct {
	objstore.Store
	encodings Encodings
}

// WithEncodings returns store together with the encodings that this package uses for its segments.
// The encodings travel with the store, so that the packages in between need not know of them. This
// must be the outermost decorator: another wrapper hides the encodings, and the wrapped store then
// writes plain objects and fails to read encoded objects with ErrLaterObject.
func WithEncodings(store objstore.Store, e Encodings) objstore.Store {
	return &encodingStore{store, e}
}

func encodingsOf(store objstore.Store) Encodings {
	if s, ok := store.(*encodingStore); ok {
		return s.encodings
	}
	return Encodings{}
}

// find returns the encoding with a number other than Plain.
func (e Encodings) find(number uint32) (Encoding, error) {
	if encoding := e.Known[number]; encoding != nil {
		return encoding, nil
	}
	return nil, fmt.Errorf("%w: encoding %d", ErrLaterObject, number)
}

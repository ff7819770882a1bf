package bucket

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip" // decompresses faster than the standard library
)

// A document above anyRatioBelow bytes may be at most maxRatio times as large as its object. Only long
// runs of the same few bytes compress better, up to 1,000 times.
const (
	anyRatioBelow = 64 << 20
	maxRatio      = 200
)

// plainLimit returns the largest size of the document in an object of the given size.
func (f EnvelopeFormat) plainLimit(stored int) int64 {
	return min(f.MaxPlain, max(anyRatioBelow, maxRatio*int64(stored)))
}

// open returns a reader of the document in an object, and the size that gzip's trailer declares. The
// reader ends one byte after that size, so an inflated object costs little even if its trailer is wrong.
func (f EnvelopeFormat) open(b []byte) (*io.LimitedReader, int64, error) {
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return nil, 0, err
	}
	declared := int64(binary.LittleEndian.Uint32(b[len(b)-4:]))
	if limit := f.plainLimit(len(b)); declared > limit {
		return nil, 0, fmt.Errorf("its %d bytes would expand to %d, and the limit is %d", len(b), declared, limit)
	}
	return &io.LimitedReader{R: r, N: declared + 1}, declared, nil
}

// decompress returns the document in a result of [EnvelopeFormat.Encode].
func (f EnvelopeFormat) decompress(b []byte) ([]byte, error) {
	r, declared, err := f.open(b)
	if err != nil {
		return nil, err
	}
	const plausibleRatio = 32 // limits the allocation for a damaged object
	plain := bytes.NewBuffer(make([]byte, 0, min(declared, plausibleRatio*int64(len(b)))+bytes.MinRead))
	size, err := plain.ReadFrom(r)
	if err == nil && size > declared {
		err = errors.New("it expands to more than it declares")
	}
	return plain.Bytes(), err
}

// maxHeader is more than the length of what precedes the content in a result of [EnvelopeFormat.Encode].
const maxHeader = 32

// hasKnownHeader reports whether a document begins as [EnvelopeFormat.Encode] writes it, with a known format
// version.
func (f EnvelopeFormat) hasKnownHeader(plain []byte) bool {
	for version := 1; version <= f.Version; version++ {
		if bytes.HasPrefix(plain, fmt.Appendf(nil, `{"version":%d,"content":`, version)) {
			return true
		}
	}
	return false
}

// Content returns the JSON of an object's content without validating it. It returns nil unless the
// document begins and ends as [EnvelopeFormat.Encode] writes it, with a known version and the right checksum.
func (f EnvelopeFormat) Content(b []byte) []byte {
	plain, err := f.decompress(b)
	plain, closed := bytes.CutSuffix(plain, []byte("}\n"))
	if err != nil || !closed || !f.hasKnownHeader(plain) {
		return nil
	}
	_, content, _ := bytes.Cut(plain, []byte(`"content":`))
	return content
}

// Scan splits a document at its quotation marks, without keeping it in memory, and calls visit for each
// part until that returns false. Every string of less than 4 KiB that needs no escaping is one of the
// parts. Scan fails with f.Corrupt, or with f.Newer if only [EnvelopeFormat.Decode] can tell the format version.
func (f EnvelopeFormat) Scan(b []byte, visit func(part []byte) bool) error {
	limited, _, err := f.open(b)
	if err != nil {
		return fmt.Errorf("%w: %w", f.Corrupt, err)
	}
	in := bufio.NewReader(limited)
	header, _ := in.Peek(maxHeader) // the reads below repeat an error
	if !f.hasKnownHeader(header) {
		return f.Newer
	}
	for {
		switch part, err := in.ReadSlice('"'); {
		case err == nil:
			if !visit(part[:len(part)-1]) {
				return nil
			}
		case errors.Is(err, io.EOF) && limited.N > 0:
			return nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return fmt.Errorf("%w: %w", f.Corrupt, err)
		}
	}
}

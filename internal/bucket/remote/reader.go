package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
)

// Reader reads ranges of a segment. The first read of an encoded object also loads the object's
// table, which the Reader keeps. Its methods may be called in parallel.
type Reader struct {
	segment Segment
	store   *bucket.Bucket
	tables  *Tables // may be nil
	strict  bool    // use only the table in the object itself

	decoder atomic.Pointer[codec.Decoder]
	suspect atomic.Bool // a read has found damage
}

// Reader returns a reader of the segment's bytes. It makes no request yet.
func (s Segment) Reader(store *bucket.Bucket) *Reader { return &Reader{segment: s, store: store} }

// StrictReader is like Reader, but does not work around a damaged table. A read of the whole
// segment therefore verifies every byte of the object.
func (s Segment) StrictReader(store *bucket.Bucket) *Reader {
	return &Reader{segment: s, store: store, strict: true}
}

// GetRange is [objstore.Store.GetRange] in the offsets of the segment. The call and the body may
// also fail with ErrCorrupt, and the call with ErrNewerObject or codec.ErrKey. For a plain object,
// the result is the store's own response body.
func (r *Reader) GetRange(ctx context.Context, off, n int64) (io.ReadCloser, error) {
	return r.getFrom(ctx, r.store, off, n)
}

// Stream is GetRange for a long range. It reads ahead with parallel requests; see [readahead.Open].
func (r *Reader) Stream(ctx context.Context, off, n int64) (io.ReadCloser, error) {
	return readahead.Open(ctx, r.store.ReadAhead(), r.GetRange, off, n)
}

// getFrom is GetRange with the requests sent to store, which is r.store or has the same objects.
func (r *Reader) getFrom(ctx context.Context, store objstore.Store, off, n int64) (io.ReadCloser, error) {
	if r.segment.Marker.Encoding == Plain {
		return store.GetRange(ctx, r.segment.Key(), off, n)
	}
	if size := r.segment.Marker.Size; off < 0 || n <= 0 || n > size-off {
		return nil, fmt.Errorf("%w: %d bytes at %d of %d decoded bytes", objstore.ErrRange, n, off, size)
	}
	decoder, err := r.open(ctx, store)
	if err != nil {
		return nil, err
	}
	storedOff, storedN := decoder.Locate(off, n)
	body, err := store.GetRange(ctx, r.segment.Key(), storedOff, storedN)
	if err != nil {
		return nil, err
	}
	return &decodedBody{Closer: body, content: decoder.Decode(body, off, n), left: n, corrupt: r.forgetTable}, nil
}

// open returns the decoder of an encoded object. It takes the table from the local disk, else from
// the object, else from the sidecar object. Parallel first reads each load the table, so that no read
// waits for a request under another read's context.
func (r *Reader) open(ctx context.Context, store objstore.Store) (codec.Decoder, error) {
	if decoder := r.decoder.Load(); decoder != nil {
		return *decoder, nil
	}
	s := r.segment
	o, err := s.encoded(r.store, s.Log())
	if err != nil {
		return nil, err
	}
	decoder, err := o.openTable(ctx, r.tables.load(s.Marker))
	if errors.Is(err, ErrCorrupt) {
		var table []byte
		decoder, table, err = o.open(ctx, readFunc(ctx, store, s.Key()))
		tableIsSuspect := errors.Is(err, ErrCorrupt) || (err == nil && r.suspect.Load())
		if tableIsSuspect && !r.strict {
			second := s.sidecarTable(ctx, r.store, store)
			if d, invalid := o.openTable(ctx, second); invalid == nil {
				decoder = d
				table = second
				err = nil
			}
		}
		if err == nil {
			r.tables.save(s.Marker, table)
		}
	}
	if err != nil {
		return nil, err
	}
	r.decoder.Store(&decoder)
	return decoder, nil
}

// forgetTable makes the next read load the table from the sidecar object. Nothing verifies age's nonce
// before a chunk is opened, so the damage that a read has found may be in the table.
func (r *Reader) forgetTable() {
	r.suspect.Store(true)
	r.tables.Remove(r.segment.Marker)
	r.decoder.Store(nil)
}

// ReadRange reads n bytes of the segment at off into memory. An error names the key.
func (r *Reader) ReadRange(ctx context.Context, off, n int64) ([]byte, error) {
	return r.readFrom(ctx, r.store, off, n)
}

// readFrom is ReadRange with the requests sent to store, as for getFrom.
func (r *Reader) readFrom(ctx context.Context, store objstore.Store, off, n int64) ([]byte, error) {
	body, err := r.getFrom(ctx, store, off, n)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", r.segment.Key(), err)
	}
	b := make([]byte, n)
	_, err = io.ReadFull(body, b)
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", r.segment.Key(), err)
	}
	return b, nil
}

// decodedBody gives a decoder's output the guarantees of a store's response body: exactly the
// requested bytes and then io.EOF, or an error that every later read repeats.
type decodedBody struct {
	io.Closer
	content io.Reader
	left    int64
	err     error
	corrupt func() // called if the content is corrupt; may be nil
}

func (b *decodedBody) Read(p []byte) (n int, err error) {
	if b.err != nil {
		return 0, b.err
	}
	n, b.err = b.content.Read(p[:min(int64(len(p)), b.left)])
	b.left -= int64(n)
	switch {
	case b.left == 0 && b.err == nil:
		b.err = io.EOF
	case b.left > 0 && b.err == io.EOF:
		b.err = fmt.Errorf("%w: the decoded range lacks %d bytes", ErrCorrupt, b.left)
	}
	if b.corrupt != nil && errors.Is(b.err, ErrCorrupt) {
		b.corrupt()
	}
	if n > 0 && b.err == io.EOF {
		return n, nil
	}
	return n, b.err
}

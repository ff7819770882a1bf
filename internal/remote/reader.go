package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/tierfs/tierfs/internal/objread"
	"github.com/tierfs/tierfs/objstore"
)

// Reader reads ranges of an object's content. The first read of an encoded object also fetches the
// object's tables, which the Reader keeps. Its methods may be called in parallel.
type Reader struct {
	store    objstore.Store
	key      string
	encoding uint32
	// size and storedSize are those of the content and of the object; 0 if the marker lacks them.
	size, storedSize int64

	decoder atomic.Pointer[Decoder]
}

// Reader returns a reader of the segment's bytes. It makes no request yet.
func (s Segment) Reader(store objstore.Store) *Reader {
	return &Reader{store: store, key: s.Key(), encoding: s.Record.Encoding, size: s.Record.Size, storedSize: StoredSize(s.Record)}
}

// sidecarReader returns a reader of another object of the upload. storedSize may be 0.
func (s Segment) sidecarReader(store objstore.Store, key string, storedSize int64) *Reader {
	return &Reader{store: store, key: key, encoding: s.Record.Encoding, storedSize: storedSize}
}

// GetRange is [objstore.Store.GetRange] in the offsets of the content. The call and the body may
// also fail with ErrCorrupt, and the call with ErrLaterObject. For a plain object, the result is the
// store's own response body.
func (r *Reader) GetRange(ctx context.Context, off, n int64) (io.ReadCloser, error) {
	return r.getFrom(ctx, r.store, off, n)
}

// getFrom is GetRange with the requests sent to store, which is r.store or has the same objects.
func (r *Reader) getFrom(ctx context.Context, store objstore.Store, off, n int64) (io.ReadCloser, error) {
	if r.encoding == Plain {
		return store.GetRange(ctx, r.key, off, n)
	}
	decoder, err := r.open(ctx, store)
	if err != nil {
		return nil, err
	}
	if off < 0 || n <= 0 || n > decoder.Size()-off {
		return nil, fmt.Errorf("%w: %d bytes at %d of %d decoded bytes", objstore.ErrRange, n, off, decoder.Size())
	}
	storedOff, storedN := decoder.Locate(off, n)
	body, err := store.GetRange(ctx, r.key, storedOff, storedN)
	if err != nil {
		return nil, err
	}
	return &decodedBody{Closer: body, content: decoder.Decode(body, off, n), left: n}, nil
}

// open returns the decoder of an encoded object. Parallel first reads each fetch the tables, so
// that no read waits for a request under another read's context.
func (r *Reader) open(ctx context.Context, store objstore.Store) (Decoder, error) {
	if decoder := r.decoder.Load(); decoder != nil {
		return *decoder, nil
	}
	encoding, err := encodingsOf(r.store).find(r.encoding)
	if err != nil {
		return nil, err
	}
	storedSize := r.storedSize
	if storedSize == 0 {
		info, err := store.Head(ctx, r.key)
		if err != nil {
			return nil, err
		}
		storedSize = info.Size
	}
	read := func(off, n int64) ([]byte, error) { return objread.Range(ctx, store, r.key, off, n) }
	decoder, err := encoding.Open(ctx, read, storedSize)
	switch {
	case err != nil:
		return nil, err
	case r.size != 0 && decoder.Size() != r.size:
		return nil, fmt.Errorf("%w: it decodes to %d bytes instead of %d", ErrCorrupt, decoder.Size(), r.size)
	case r.size == 0 && decoder.Size() > MaxSidecarSize:
		return nil, fmt.Errorf("%w: it decodes to %d bytes; the maximum is %d", ErrCorrupt, decoder.Size(), MaxSidecarSize)
	}
	r.decoder.Store(&decoder)
	return decoder, nil
}

// ReadRange reads n bytes of the content at off into memory. An error names the key.
func (r *Reader) ReadRange(ctx context.Context, off, n int64) ([]byte, error) {
	body, err := r.GetRange(ctx, off, n)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", r.key, err)
	}
	b := make([]byte, n)
	_, err = io.ReadFull(body, b)
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, fmt.Errorf("read %s: %w", r.key, err)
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
}

func (b *decodedBody) Read(p []byte) (n int, err error) {
	if b.err != nil {
		return 0, b.err
	}
	n, b.err = b.content.Read(p[:min(int64(len(p)), b.left)])
	switch b.left -= int64(n); {
	case b.left == 0 && b.err == nil:
		b.err = io.EOF
	case b.left > 0 && b.err == io.EOF:
		b.err = fmt.Errorf("%w: the decoded range lacks %d bytes", ErrCorrupt, b.left)
	}
	if n > 0 && b.err == io.EOF {
		return n, nil
	}
	return n, b.err
}

// ReadSidecar returns the whole content of an object of the upload other than the segment's.
// storedSize is the size that a HEAD or a listing has shown, at most MaxSidecarSize.
func (s Segment) ReadSidecar(ctx context.Context, store objstore.Store, suffix string, storedSize int64) ([]byte, error) {
	r, size := s.sidecarReader(store, s.Stem+suffix, storedSize), storedSize
	if r.encoding != Plain {
		decoder, err := r.open(ctx, store)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", r.key, err)
		}
		size = decoder.Size()
	}
	return r.ReadRange(ctx, 0, size)
}

// ReadIndex returns the uploaded index of a segment whose marker counts an index.
func (s Segment) ReadIndex(ctx context.Context, store objstore.Store) ([]byte, error) {
	index := s.index()
	return s.sidecarReader(store, index.key, 0).ReadRange(ctx, index.offset, index.size)
}

package bucket

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
)

// This file encodes, writes and reads the objects that describe a volume and are replaced as
// a whole: manifests, the cluster state, attach confirmations and tail indexes.
//
// All but the tail index are a JSON document {"version": N, "content": …} and a newline, compressed
// with gzip, whose checksum protects them. If the store has an active key, each object is that
// encoding inside an age file. Plain objects stay readable.

// EnvelopeFormat describes one kind of object.
type EnvelopeFormat struct {
	Version             int   // the highest format version that can be decoded
	MaxStored, MaxPlain int64 // bytes after and before compression
	// Corrupt and Newer are the errors for a damaged object, and for a higher format version.
	Corrupt, Newer error
}

type document[T any] struct {
	Version int `json:"version"`
	Content T   `json:"content"`
}

// compressors saves the allocation of a compressor, which is far larger than most objects.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// Encode returns the stored encoding of content. It fails if that is too large to be read again.
func (f EnvelopeFormat) Encode(version int, content any) ([]byte, error) {
	plain, err := json.Marshal(document[any]{version, content})
	if err != nil {
		return nil, err
	}
	plain = append(plain, '\n')
	w := compressors.Get().(*gzip.Writer)
	defer compressors.Put(w)
	out, err := compress(w, plain)
	size := int64(len(plain))
	if size <= f.MaxPlain && size > f.plainLimit(len(out)) { // a reader would refuse it as inflated
		weak, _ := gzip.NewWriterLevel(nil, gzip.HuffmanOnly) // the level is valid
		out, err = compress(weak, plain)
	}
	if err == nil && (size > f.MaxPlain || int64(len(out)) > f.MaxStored) {
		err = fmt.Errorf("the object is too large to store: %d bytes, or %d after compression", size, len(out))
	}
	return out, err
}

func compress(w *gzip.Writer, plain []byte) ([]byte, error) {
	var out bytes.Buffer
	w.Reset(&out)
	_, err := w.Write(plain)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// Decode is the inverse of [EnvelopeFormat.Encode]. It fails with f.Corrupt or f.Newer.
func (f EnvelopeFormat) Decode(b []byte, content any) error {
	plain, err := f.decompress(b)
	if err == nil && f.hasKnownHeader(plain) { // saves two of the four passes over the document
		if err := json.Unmarshal(plain, &document[any]{Content: content}); err != nil {
			return fmt.Errorf("%w: %w", f.Corrupt, err)
		}
		return nil
	}
	var d document[json.RawMessage]
	if err == nil {
		err = json.Unmarshal(plain, &d)
	}
	switch {
	case err != nil:
	case d.Version > f.Version:
		return f.Newer
	case d.Version < 1:
		err = errors.New("no format version")
	default:
		err = json.Unmarshal(d.Content, content)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", f.Corrupt, err)
	}
	return nil
}

// Put encodes content in the highest format version, and creates or replaces an object with it.
func (f EnvelopeFormat) Put(ctx context.Context, s *Bucket, key string, content any) error {
	return f.PutWith(ctx, s, key, content, nil)
}

// PutWith is like [EnvelopeFormat.Put], and gives the object metadata, which is never encrypted.
func (f EnvelopeFormat) PutWith(ctx context.Context, s *Bucket, key string, content any, metadata map[string]string) error {
	b, err := f.Encode(f.Version, content)
	if err == nil {
		err = put(ctx, s, key, b, metadata)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	return nil
}

// PutEnvelope creates or replaces an object with the result of [EnvelopeFormat.Encode], which it encrypts if the
// store has an active key. It sends nothing if it cannot tell whether there is one.
func PutEnvelope(ctx context.Context, s *Bucket, key string, encoded []byte) error {
	return put(ctx, s, key, encoded, nil)
}

func put(ctx context.Context, s *Bucket, key string, encoded []byte, metadata map[string]string) error {
	b, err := codec.Seal(ctx, s.Keys(), key, encoded)
	if err != nil {
		return err
	}
	_, err = s.Put(ctx, key, objstore.BytesBody(b), objstore.PutOptions{Metadata: metadata})
	return err
}

// maxReads limits the GETs for an object whose size keeps changing.
const maxReads = 5

// GetEnvelope reads, decrypts and decodes an object. size is its size according to a listing or a HEAD, or
// 0 if that is unknown. The error is the store's or decode's, or it wraps f.Corrupt or codec.ErrKey.
//
// The writer may replace the object between two requests, and a response may be damaged in transit.
// Get therefore reports a corrupt object only if a second read fails too, and the size is unchanged.
func GetEnvelope[T any](ctx context.Context, f EnvelopeFormat, s *Bucket, key string, size int64, decode func([]byte) (T, error)) (v T, err error) {
	for try := range maxReads {
		if try > 0 || size <= 0 {
			info, failed := s.Head(ctx, key)
			if failed != nil {
				return v, failed
			}
			if try > 1 && info.Size == size {
				break
			}
			size = info.Size
		}
		var b []byte
		if b, err = f.read(ctx, s, key, size); err == nil {
			v, err = decode(b)
		}
		if !errors.Is(err, f.Corrupt) && !errors.Is(err, objstore.ErrRange) && !errors.Is(err, objstore.ErrShort) {
			break
		}
	}
	return v, err
}

func (f EnvelopeFormat) read(ctx context.Context, s *Bucket, key string, size int64) ([]byte, error) {
	if size <= 0 || size > codec.EncryptedSize(f.MaxStored) {
		return nil, fmt.Errorf("%w: it has %d bytes", f.Corrupt, size)
	}
	b, err := objstore.ReadAll(ctx, s, key, size)
	if errors.Is(err, objstore.ErrChecksum) {
		return nil, fmt.Errorf("%w: %w", f.Corrupt, err)
	} else if err != nil {
		return nil, err
	}
	if b, err = codec.Unseal(ctx, s.Keys(), key, b); errors.Is(err, codec.ErrCorrupt) {
		return nil, fmt.Errorf("%w: %w", f.Corrupt, err)
	}
	return b, err
}

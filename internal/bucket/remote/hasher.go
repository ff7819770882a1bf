package remote

import (
	"io"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Hasher computes, in one pass, a segment's digest and the checksums that a store compares. Its
// Write never fails.
type Hasher struct {
	digest *xxh3.Hasher
	sums   *codec.Checksums
}

// NewHasher returns a Hasher of no bytes, for an upload to store.
func NewHasher(store *bucket.Bucket) *Hasher { return &Hasher{xxh3.New(), store.NewChecksums()} }

func (h *Hasher) Write(p []byte) (int, error) {
	_, _ = h.digest.Write(p)
	return h.sums.Write(p)
}

// Digest returns the XXH3-128 of the bytes written.
func (h *Hasher) Digest() marker.Digest { return h.digest.Sum128().Bytes() }

// Body returns the body that reads the bytes written, size in number, from r.
func (h *Hasher) Body(r io.ReaderAt, size int64) objstore.Body {
	body := h.sums.Body(r)
	body.Size = size // after a short read, the checksums must fail instead of describing a prefix
	return body
}

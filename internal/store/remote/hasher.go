package remote

import (
	"hash"
	"hash/crc32"
	"io"

	"github.com/minio/crc64nvme"
	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Hasher computes, in one pass, a segment's digest and the checksums that stores compare. Its Write
// never fails.
type Hasher struct {
	digest *xxh3.Hasher
	crc64  hash.Hash64
	crc32c hash.Hash32
}

// NewHasher returns a Hasher of no bytes.
func NewHasher() *Hasher {
	return &Hasher{xxh3.New(), crc64nvme.New(), crc32.New(crc32.MakeTable(crc32.Castagnoli))}
}

func (h *Hasher) Write(p []byte) (int, error) {
	_, _ = h.digest.Write(p)
	_, _ = h.crc32c.Write(p)
	return h.crc64.Write(p)
}

// Digest returns the XXH3-128 of the bytes written.
func (h *Hasher) Digest() marker.Digest { return h.digest.Sum128().Bytes() }

// Body returns the body that reads the bytes written, size in number, from r.
func (h *Hasher) Body(r io.ReaderAt, size int64) objstore.Body {
	return objstore.Body{R: r, Size: size, CRC64NVME: h.crc64.Sum64(), CRC32C: new(h.crc32c.Sum32())}
}

package codec

import (
	"hash/crc32"
	"io"

	"github.com/minio/crc64nvme"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Checksums computes the size and the checksums of a body. Its Write never fails.
type Checksums struct {
	size       int64
	crc64      uint64
	crc32c     uint32
	castagnoli *crc32.Table // nil if the CRC-32C is skipped
}

// NewChecksums returns the Checksums of no bytes. Only some stores use a CRC-32C.
func NewChecksums(withCRC32C bool) *Checksums {
	if !withCRC32C {
		return &Checksums{}
	}
	return &Checksums{castagnoli: crc32.MakeTable(crc32.Castagnoli)}
}

func (c *Checksums) Write(p []byte) (int, error) {
	c.size += int64(len(p))
	c.crc64 = crc64nvme.Update(c.crc64, p)
	if c.castagnoli != nil {
		c.crc32c = crc32.Update(c.crc32c, c.castagnoli, p)
	}
	return len(p), nil
}

// Body returns the body that reads the bytes written from r.
func (c *Checksums) Body(r io.ReaderAt) objstore.Body {
	body := objstore.Body{R: r, Size: c.size, CRC64NVME: c.crc64}
	if c.castagnoli != nil {
		body.CRC32C = new(c.crc32c)
	}
	return body
}

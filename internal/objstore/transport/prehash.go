package transport

import (
	"context"
	"hash"
	"io"

	"github.com/minio/crc64nvme"
	"github.com/tierfs/tierfs/internal/objstore"
)

// aheadBuffer is the size of SumAhead's buffer.
const aheadBuffer = 256 << 10

// SumAhead writes a body to h before the body is sent, for stores that verify a checksum other than
// CRC-64/NVME. same reports whether the bytes still match the body's own checksum.
func SumAhead(ctx context.Context, body objstore.Body, h hash.Hash) (same bool, err error) {
	r := body.Ahead()
	crc := crc64nvme.New()
	buf := make([]byte, min(body.Size+1, aheadBuffer))
	for {
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		n, err := io.ReadFull(r, buf)
		_, _ = crc.Write(buf[:n]) // writing to a hash cannot fail
		_, _ = h.Write(buf[:n])
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return crc.Sum64() == body.CRC64NVME, nil
		}
		if err != nil {
			return false, err
		}
	}
}

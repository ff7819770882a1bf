package transport

import (
	"context"
	"encoding/base64"
	"encoding/binary"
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

// EncodeCRC64 encodes a checksum for S3's header x-amz-checksum-crc64nvme: base64 of eight
// big-endian bytes.
func EncodeCRC64(sum uint64) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, sum))
}

// ParseCRC64 reverses EncodeCRC64.
func ParseCRC64(v string) (sum uint64, ok bool) {
	b, err := base64.StdEncoding.DecodeString(v)
	if err != nil || len(b) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64(b), true
}

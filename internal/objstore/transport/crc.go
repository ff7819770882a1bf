package transport

import (
	"encoding/base64"
	"encoding/binary"
)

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

// Package segmenttest builds valid segments and indexes for tests, in the Kafka and Iggy formats
// that package segment documents. The encoders are independent of that package's decoders, and
// their output depends only on their arguments. They panic on arguments that no broker could write.
// Only tests may import this package.
package segmenttest

import (
	"encoding/binary"
	"time"
)

// Epoch is the timestamp of the record at offset 0. Each following offset is a millisecond later.
var Epoch = time.UnixMilli(1_700_000_000_000)

// Time returns the timestamp of the record at offset.
func Time(offset uint64) time.Time { return Epoch.Add(time.Duration(offset) * time.Millisecond) }

// Payload returns the n bytes of the record at offset. The bytes are pseudo-random, so that all
// records differ.
func Payload(offset uint64, n int) []byte {
	p := make([]byte, 0, n+8)
	for x := offset; len(p) < n; {
		// One step of splitmix64.
		x += 0x9e3779b97f4a7c15
		z := (x ^ x>>30) * 0xbf58476d1ce4e5b9
		z = (z ^ z>>27) * 0x94d049bb133111eb
		p = binary.LittleEndian.AppendUint64(p, z^z>>31)
	}
	return p[:n]
}

// payloads returns the payloads of count records, starting at offset base.
func payloads(base uint64, count, n int) [][]byte {
	out := make([][]byte, count)
	for i := range out {
		out[i] = Payload(base+uint64(i), n)
	}
	return out
}

package cat

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
)

// Package segment documents the layout of a batch and of its frames.
const (
	iggyBatchHeader = 256
	iggyFrameHeader = 48

	// iggyKinds are the types of header values, by their codes from 1 on.
	iggyKinds = "raw string bool int8 int16 int32 int64 int128 uint8 uint16 uint32 uint64 uint128 float32 float64"
)

// decodeIggy passes each message of a verified batch to take, with the server's timestamp.
func decodeIggy(data []byte, b segment.Batch, take func(*record) error) error {
	le := binary.LittleEndian
	rec := record{offset: b.Base, timestamp: b.MaxTimestamp / 1000}
	for data = data[iggyBatchHeader:]; len(data) > 0; rec.offset++ {
		payloadEnd := iggyFrameHeader + int(le.Uint32(data[36:]))
		end := payloadEnd + int(le.Uint32(data[32:]))
		rec.id = data[8:24]
		rec.value = data[iggyFrameHeader:payloadEnd]
		rec.headers = data[payloadEnd:end]
		if err := take(&rec); err != nil {
			return err
		}
		data = data[end:]
	}
	return nil
}

// appendIggyHeaders appends user headers as the elements of a JSON array. Each key and each value is
// a type u8, a length u32 and the bytes. Anything else, such as encrypted headers, becomes one element
// with a null key.
func appendIggyHeaders(dst, headers []byte) []byte {
	start := len(dst)
	for rest := headers; len(rest) > 0; {
		_, key, after := nextIggyField(rest)
		kind, value, after := nextIggyField(after)
		if value == nil {
			return append(appendKeyValue(append(dst[:start], '{'), nil, headers), '}')
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		dst = append(appendKeyValue(append(dst, '{'), key, value), `,"type":"`...)
		dst = append(append(dst, iggyKind(kind)...), `"}`...)
		rest = after
	}
	return dst
}

// nextIggyField returns nil slices if b does not begin with a whole field.
func nextIggyField(b []byte) (kind byte, content, rest []byte) {
	const prefix = 5
	if len(b) < prefix || int64(binary.LittleEndian.Uint32(b[1:])) > int64(len(b)-prefix) {
		return 0, nil, nil
	}
	end := prefix + int(binary.LittleEndian.Uint32(b[1:]))
	return b[0], b[prefix:end], b[end:]
}

func iggyKind(code byte) string {
	var n byte
	for name := range strings.SplitSeq(iggyKinds, " ") {
		n++
		if n == code {
			return name
		}
	}
	return strconv.Itoa(int(code))
}

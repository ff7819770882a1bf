package iggy

import (
	"bytes"
	"encoding/binary"
	"path"
	"slices"

	"github.com/zeebo/xxh3"
)

// IsOffsetFile reports whether a path in a partition is that of a consumer's or a group's offset.
func IsOffsetFile(name string) bool { return slices.Contains(OffsetDirs(), path.Dir(name)) }

// LoweredOffsets returns new content for those of a partition's files whose consumer has read beyond
// a log that ends before the offset next. The server lowers such an offset only in memory, so after
// a later restart the consumer would skip the new messages up to the old offset.
//
// A file has the offset of the last message that was read, optionally followed by its checksum. If
// the log never had a message, the new content is empty, which the server treats as no offset.
// Damaged files, which the server ignores, are left unchanged.
func LoweredOffsets(files map[string][]byte, next uint64) map[string][]byte {
	lowered := map[string][]byte{}
	for name, content := range files {
		if !IsOffsetFile(name) || len(content) < 8 {
			continue
		}
		offset := binary.LittleEndian.Uint64(content)
		switch damaged := len(content) >= 16 && !bytes.HasPrefix(content, encodeOffset(offset)); {
		case offset < next || damaged:
		case next == 0:
			lowered[name] = nil
		default:
			lowered[name] = encodeOffset(next - 1)
		}
	}
	return lowered
}

func encodeOffset(offset uint64) []byte {
	b := binary.LittleEndian.AppendUint64(nil, offset)
	return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b))
}

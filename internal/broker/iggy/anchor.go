package iggy

import (
	"bytes"
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// anchorSuffix ends the name of an [Anchor].
const anchorSuffix = ".anchor"

// An Anchor is the file that makes a gap between two segments legal. The server writes one if it continues
// at a later offset after a crash.
type Anchor struct {
	Start, End uint64 // the first and the last offset of the segment before the gap
	Next       uint64 // the base offset of the segment after it
}

// Encode returns the content of the file.
func (a Anchor) Encode() []byte {
	b := []byte("IGGYANCH")
	for _, field := range []uint64{a.Next, a.Start, a.End} {
		b = binary.LittleEndian.AppendUint64(b, field)
	}
	return binary.LittleEndian.AppendUint64(b, xxh3.Hash(b))
}

// ParseAnchor is the inverse of [Anchor.Encode].
func ParseAnchor(b []byte) (a Anchor, ok bool) {
	if len(b) < 32 {
		return Anchor{}, false
	}
	le := binary.LittleEndian
	a = Anchor{Next: le.Uint64(b[8:]), Start: le.Uint64(b[16:]), End: le.Uint64(b[24:])}
	return a, bytes.Equal(b, a.Encode())
}

// IsIn reports whether a partition's directory has exactly this anchor.
func (a Anchor) IsIn(dir int) bool {
	content, err := durable.ReadFile(dir, AnchorName(a.Next), maxPartitionFile)
	return err == nil && bytes.Equal(content, a.Encode())
}

// AnchorName returns the name of the anchor of the segment with this base offset.
func AnchorName(start uint64) string { return segment.FormatBaseOffset(start) + anchorSuffix }

// AnchorOf is the inverse of [AnchorName].
func AnchorOf(name string) (start uint64, ok bool) {
	start, suffix, ok := segment.ParseBaseOffset(name)
	return start, ok && suffix == anchorSuffix
}

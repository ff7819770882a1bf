package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"
)

// A compressed object ends with two skippable frames. Integers are little-endian u32:
//
//	the label frame: magic, 16, the XXH3-128 of the label and of the entries of the content's frames
//	the seek table of zstd's seekable format:
//	  magic, the size of the rest
//	  an entry for each frame and for the label frame: stored size, content size, checksum
//	  the number of entries, one byte 0x80 (entries have checksums), magic

const (
	labelMagic    = 0x184D2A50
	tableMagic    = 0x184D2A5E
	seekableMagic = 0x8F92EAB1
	withChecksums = 0x80

	skippableHeader = 8
	labelFrameSize  = skippableHeader + 16
	entrySize       = 12
	footerSize      = 9

	// emptyChecksum is the low half of the XXH64 of no bytes.
	emptyChecksum = 0x51D8E999
	// minStoredFrame is the size of a frame's magic, shortest header, block header and checksum.
	minStoredFrame = 4 + 2 + 3 + 4
	// maxFrames limits the content to 16 GiB, and so the memory for a table.
	maxFrames = 1 << 16
)

// seekTable locates the frames of an object.
type seekTable struct {
	size      int64    // of the content
	starts    []int64  // the stored position of each frame, and the end of the last frame
	checksums []uint32 // of each frame's content
}

// frameChecksum returns the checksum at the end of a frame, which is also that of its entry.
func frameChecksum(frame []byte) uint32 { return binary.LittleEndian.Uint32(frame[len(frame)-4:]) }

func appendEntry(entries []byte, storedSize, size int, checksum uint32) []byte {
	le := binary.LittleEndian
	return le.AppendUint32(le.AppendUint32(le.AppendUint32(entries, uint32(storedSize)), uint32(size)), checksum)
}

// tailSize returns the number of bytes that follow the frames of the content.
func tailSize(frames int) int {
	return labelFrameSize + skippableHeader + (frames+1)*entrySize + footerSize
}

// marshalTail returns the bytes that follow the frames of the content, given their entries.
func marshalTail(entries []byte, label Label) []byte {
	le := binary.LittleEndian
	sum := xxh3.Hash128(slices.Concat(label[:], entries)).Bytes()
	b := append(le.AppendUint32(le.AppendUint32(nil, labelMagic), uint32(len(sum))), sum[:]...)
	b = le.AppendUint32(le.AppendUint32(b, tableMagic), uint32(len(entries)+entrySize+footerSize))
	b = appendEntry(append(b, entries...), labelFrameSize, 0, emptyChecksum)
	b = append(le.AppendUint32(b, uint32(len(entries)/entrySize+1)), withChecksums)
	return le.AppendUint32(b, seekableMagic)
}

// readTable has the contract of [OpenCompressed].
func readTable(read ReadFunc, storedSize, size int64, label Label) (*seekTable, error) {
	frames := blockCount(size, FrameSize)
	if size == 0 && storedSize >= footerSize {
		footer, err := read(storedSize-footerSize, footerSize)
		if err != nil {
			return nil, err
		}
		frames = int64(binary.LittleEndian.Uint32(footer)) - 1
	}
	if frames < 1 || frames > maxFrames || int64(tailSize(int(frames))) > storedSize {
		return nil, fmt.Errorf("%w: %d bytes cannot have %d frames", ErrCorrupt, storedSize, frames)
	}
	n := int64(tailSize(int(frames)))
	tail, err := read(storedSize-n, n)
	if err != nil {
		return nil, err
	}
	entries := tail[labelFrameSize+skippableHeader:][:frames*entrySize]
	if !bytes.Equal(tail, marshalTail(entries, label)) {
		return nil, fmt.Errorf("%w: the seek table is damaged, or belongs to another object", ErrCorrupt)
	}
	t, err := parseEntries(entries)
	if err == nil && t.starts[frames] != storedSize-n {
		return nil, fmt.Errorf("%w: the frames have %d bytes, not %d", ErrCorrupt, storedSize-n, t.starts[frames])
	}
	return t, err
}

func parseEntries(entries []byte) (*seekTable, error) {
	le := binary.LittleEndian
	frames := len(entries) / entrySize
	t := &seekTable{starts: make([]int64, frames+1), checksums: make([]uint32, frames)}
	for i := range frames {
		entry := entries[i*entrySize:]
		stored := int64(le.Uint32(entry))
		size := int64(le.Uint32(entry[4:]))
		badStoredSize := stored < minStoredFrame || stored > maxStoredFrame
		endsEarly := size < FrameSize && i < frames-1
		if badStoredSize || size == 0 || size > FrameSize || endsEarly {
			return nil, fmt.Errorf("%w: frame %d claims %d bytes of content in %d stored bytes", ErrCorrupt, i, size, stored)
		}
		t.size += size
		t.starts[i+1], t.checksums[i] = t.starts[i]+stored, le.Uint32(entry[8:])
	}
	return t, nil
}

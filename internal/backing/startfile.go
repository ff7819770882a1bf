package backing

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/marker"
)

// A start file is kept next to an evicted segment. It contains the extents of the segment that the
// broker reads at startup, so that a startup does not need the store. Integers are little-endian:
//
//	 0 magic "TIERFSST"
//	 8 version u16 = 1, 10 zeros u16
//	12 number of extents, u32
//	16 incarnation of the segment's upload, 16 bytes
//	32 upload id, u64
//	40 XXH3-64 of the first 40 bytes and of the table
//	48 the table, with these fields for each extent: position in the segment u64,
//	   length u32, zeros u32, XXH3-64 of the data u64
//	   the data of the extents, in the same order
//
// A start file that is missing, damaged or made for another upload only costs a GET. A version that
// does not know start files hides them, and removes them only with their directory.

const (
	// StartPrefix is the prefix of a start file's name. The segment's base offset follows.
	StartPrefix = ".tierfs-start-"

	startMagic   = "TIERFSST"
	startVersion = 1
	startHeader  = 48 // bytes
	startEntry   = 24 // bytes per extent in the table

	maxStartExtent = 64 << 10 // bytes; a read verifies whole extents
	maxStartTable  = 4 << 20  // bytes
	// MaxStart is the maximum number of segment bytes in a start file.
	MaxStart = 64 << 20
)

// ErrStartFile reports a start file that is damaged or belongs to another upload.
var ErrStartFile = errors.New("invalid startup file for the segment")

// StartName returns the name of the start file for the segment name. It returns false if name does
// not have the form N.log.
func StartName(name string) (string, bool) {
	start, ok := SegmentBaseOffset(name)
	return StartPrefix + segment.FormatBaseOffset(start), ok
}

// SegmentOfStart is the inverse of [StartName].
func SegmentOfStart(backingName string) (name string, ok bool) {
	baseOffset, ok := strings.CutPrefix(backingName, StartPrefix)
	if !ok {
		return "", false
	}
	start, suffix, ok := segment.ParseBaseOffset(baseOffset)
	return SegmentName(start), ok && suffix == ""
}

// NewStartFile returns the content of a start file with the given ranges of the segment log, whose
// marker is rec.
func NewStartFile(rec marker.Marker, log io.ReaderAt, ranges []layout.Range) ([]byte, error) {
	var extents []startExtent
	total := int64(0)
	for _, r := range ranges {
		total += r.Length
		for end := r.Offset + r.Length; r.Offset < end; r.Offset += maxStartExtent {
			extents = append(extents, startExtent{off: r.Offset, size: min(end-r.Offset, maxStartExtent)})
		}
	}
	if total > MaxStart || len(extents)*startEntry > maxStartTable {
		return nil, fmt.Errorf("broker startup reads %d bytes of the segment; at most %d can be kept locally", total, int64(MaxStart))
	}
	le := binary.LittleEndian
	head := startHead(rec, len(extents))
	body := startHeader + len(extents)*startEntry
	b := make([]byte, body, int64(body)+total)
	for i, p := range extents {
		at := len(b)
		b = b[:at+int(p.size)]
		if n, err := log.ReadAt(b[at:], p.off); n < int(p.size) {
			return nil, fmt.Errorf("read the segment at %d: %w", p.off, err)
		}
		entry := b[startHeader+i*startEntry:]
		le.PutUint64(entry, uint64(p.off))
		le.PutUint32(entry[8:], uint32(p.size))
		le.PutUint64(entry[16:], xxh3.Hash(b[at:]))
	}
	copy(b, head)
	le.PutUint64(b[40:], startSum(b[:body]))
	return b, nil
}

// startHead returns the first 40 bytes of a start file.
func startHead(rec marker.Marker, extents int) []byte {
	le := binary.LittleEndian
	b := le.AppendUint16([]byte(startMagic), startVersion)
	b = le.AppendUint16(b, 0)
	b = le.AppendUint32(b, uint32(extents))
	b = append(b, rec.Incarnation[:]...)
	return le.AppendUint64(b, uint64(rec.UploadID))
}

// startSum returns the checksum of the header and the table.
func startSum(b []byte) uint64 {
	var h xxh3.Hasher
	_, _ = h.Write(b[:40])
	_, _ = h.Write(b[startHeader:])
	return h.Sum64()
}

// StartFile is the extent table of a start file. It is immutable.
type StartFile struct{ extents []startExtent }

type startExtent struct {
	off, size int64 // in the segment
	at        int64 // in the start file
	sum       uint64
}

// ReadStartFile reads the extent table of a start file. It fails with [ErrStartFile] if the table
// is damaged or does not belong to the upload of rec.
func ReadStartFile(file io.ReaderAt, rec marker.Marker) (*StartFile, error) {
	le := binary.LittleEndian
	head := make([]byte, startHeader)
	if n, err := file.ReadAt(head, 0); n < len(head) {
		return nil, fmt.Errorf("%w: %d bytes, %v", ErrStartFile, n, err)
	}
	count := int(le.Uint32(head[12:]))
	if string(head[:40]) != string(startHead(rec, count)) || count*startEntry > maxStartTable {
		return nil, ErrStartFile
	}
	b := make([]byte, startHeader+count*startEntry)
	if n, err := file.ReadAt(b, 0); n < len(b) || startSum(b) != le.Uint64(b[40:]) {
		return nil, fmt.Errorf("%w: its table is damaged (%d of %d bytes, %v)", ErrStartFile, n, len(b), err)
	}
	s := &StartFile{make([]startExtent, count)}
	at := int64(len(b))
	for i := range s.extents {
		entry := b[startHeader+i*startEntry:]
		s.extents[i] = startExtent{int64(le.Uint64(entry)), int64(le.Uint32(entry[8:])), at, le.Uint64(entry[16:])}
		at += s.extents[i].size
	}
	return s, nil
}

// Has reports whether the start file contains all size bytes at position off of the segment.
func (s *StartFile) Has(off, size int64) bool {
	_, ok := s.find(off, size)
	return ok
}

// find returns the extents that cover size bytes at off, or false if the range is not fully
// covered.
func (s *StartFile) find(off, size int64) ([]startExtent, bool) {
	first := -1
	next := off
	for i, p := range s.extents {
		switch {
		case p.off+p.size <= next:
			continue
		case p.off > next:
			return nil, false
		case first < 0:
			first = i
		}
		if next = p.off + p.size; next >= off+size {
			return s.extents[first : i+1], true
		}
	}
	return nil, false
}

// ReadAt reads the segment's bytes at off from the start file into b. The caller has checked the
// range with Has. ReadAt fails with [ErrStartFile] if the bytes are damaged.
func (s *StartFile) ReadAt(file io.ReaderAt, b []byte, off int64) error {
	extents, ok := s.find(off, int64(len(b)))
	if !ok {
		return fmt.Errorf("%w: it lacks %d bytes at %d", ErrStartFile, len(b), off)
	}
	for _, p := range extents {
		whole := p.off >= off && p.off+p.size <= off+int64(len(b))
		var part []byte
		if whole {
			part = b[p.off-off:][:p.size]
		} else {
			part = make([]byte, min(p.size, maxStartExtent))
		}
		if n, err := file.ReadAt(part, p.at); n < len(part) || xxh3.Hash(part) != p.sum {
			return fmt.Errorf("%w: the extent is truncated (%d of %d bytes at %d) or its checksum is wrong: %v", ErrStartFile, n, p.size, p.off, err)
		}
		if !whole {
			copy(b[max(0, p.off-off):], part[max(0, off-p.off):])
		}
	}
	return nil
}

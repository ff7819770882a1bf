package source

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/segment"
)

// A start file stands beside an evicted segment and has the parts of it that its broker reads when it starts, so that a start needs no
// store. It is little-endian:
//
//	 0 magic "TIERFSST"
//	 8 version u16 = 1, 10 zeros u16
//	12 number of pieces, u32
//	16 incarnation of the segment's upload, 16 bytes
//	32 its upload id, u64
//	40 XXH3-64 of the bytes 0 to 40 and of the table
//	48 the table, for each piece: its position in the segment u64, its length u32, zeros u32, XXH3-64 of its bytes u64
//	   the pieces' bytes, in the same order
//
// One that is missing or damaged, or that names another upload, costs a GET. The first release hides it, and removes it only with its
// directory.

const (
	// StartPrefix begins the name of a start file; the segment's stem follows.
	StartPrefix = ".tierfs-start-"

	startMagic   = "TIERFSST"
	startVersion = 1
	startHeader  = 48 // bytes
	startEntry   = 24 // bytes of a piece in the table

	maxStartExtent = 64 << 10 // bytes; a read verifies whole pieces
	maxStartTable  = 4 << 20  // bytes
	// MaxStart is how many bytes of a segment a start file has at most.
	MaxStart = 64 << 20
)

// ErrStartFile: a start file is damaged, or is of another upload.
var ErrStartFile = errors.New("invalid startup file for the segment")

// StartName is what the start file of a segment is called; name is N.log. false: name is no segment's.
func StartName(name string) (string, bool) {
	start, ok := SegmentStart(name)
	return StartPrefix + segment.Stem(start), ok
}

// SegmentOfStart undoes [StartName].
func SegmentOfStart(backingName string) (name string, ok bool) {
	stem, ok := strings.CutPrefix(backingName, StartPrefix)
	if !ok {
		return "", false
	}
	start, suffix, ok := segment.ParseStem(stem)
	return SegmentName(start), ok && suffix == ""
}

// NewStartFile returns the content of a start file with these ranges of the segment log, which was uploaded as rec says.
func NewStartFile(rec marker.Record, log io.ReaderAt, ranges []layout.Range) ([]byte, error) {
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

// startHead returns the first 40 bytes.
func startHead(rec marker.Record, extents int) []byte {
	le := binary.LittleEndian
	b := le.AppendUint16([]byte(startMagic), startVersion)
	b = le.AppendUint16(b, 0)
	b = le.AppendUint32(b, uint32(extents))
	b = append(b, rec.Incarnation[:]...)
	return le.AppendUint64(b, uint64(rec.UploadID))
}

// startSum is the checksum of the header and the table.
func startSum(b []byte) uint64 {
	var h xxh3.Hasher
	_, _ = h.Write(b[:40])
	_, _ = h.Write(b[startHeader:])
	return h.Sum64()
}

// A StartFile is the table of a start file. It does not change.
type StartFile struct{ extents []startExtent }

type startExtent struct {
	off, size int64 // in the segment
	at        int64 // in the start file
	sum       uint64
}

// ReadStartFile reads the table of a start file. It fails with ErrStartFile if that is not one of the upload that rec names.
func ReadStartFile(file io.ReaderAt, rec marker.Record) (*StartFile, error) {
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

// Has reports whether all of size bytes of the segment at off are in the file.
func (s *StartFile) Has(off, size int64) bool {
	_, ok := s.find(off, size)
	return ok
}

// find returns the pieces that have the bytes.
func (s *StartFile) find(off, size int64) ([]startExtent, bool) {
	first, next := -1, off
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

// ReadAt fills b with the segment's bytes at off, which Has has confirmed. file is the start file. It fails with ErrStartFile if they are
// damaged.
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

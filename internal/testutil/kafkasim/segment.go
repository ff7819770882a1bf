package kafkasim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/internal/testutil/vfs"
)

// These are the suffixes of a segment's files.
const (
	logSuffix       = ".log"
	indexSuffix     = ".index"
	timeIndexSuffix = ".timeindex"
	snapshotSuffix  = ".snapshot"
)

const (
	// indexInterval is index.interval.bytes.
	indexInterval = 4096
	// activeIndexSize stands for segment.index.bytes, and is a multiple of the size of both entries.
	activeIndexSize = 24 << 10
	indexEntrySize  = 8
)

// A record batch has these fields at these positions.
const (
	lengthAt       = 8
	epochAt        = 12
	magicAt        = 16
	crcAt          = 17
	attributesAt   = 21
	lastDeltaAt    = 23
	maxTimestampAt = 35
	headerSize     = 61
)

var be = binary.BigEndian

var errCorrupt = errors.New("corrupt record batch")

// batch is an encoded record batch.
type batch []byte

func (b batch) base() uint64 { return be.Uint64(b) }
func (b batch) next() uint64 { return b.base() + uint64(be.Uint32(b[lastDeltaAt:])) + 1 }
func (b batch) epoch() int32 { return int32(be.Uint32(b[epochAt:])) }

func (b batch) intact() bool { return be.Uint32(b[crcAt:]) == crc32c(b[attributesAt:]) }

func crc32c(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }

// splitBatches returns the complete batches at the beginning of data. Like Kafka, it ignores a torn
// end, but fails at a header that no batch can have.
func splitBatches(data []byte) ([]batch, error) {
	var batches []batch
	for len(data) > magicAt {
		size := epochAt + int(int32(be.Uint32(data[lengthAt:])))
		if size > len(data) {
			break
		}
		if size < headerSize || data[magicAt] != 2 {
			return batches, errCorrupt
		}
		batches = append(batches, data[:size])
		data = data[size:]
	}
	return batches, nil
}

// segment is an open segment. Only file, base and size are known of a sealed one that was loaded.
type segment struct {
	files vfs.Files
	base  uint64
	file  vfs.File
	size  int64

	next         uint64
	index        []byte
	indexFile    vfs.File // stands for the mapping while the segment is active
	maxTimestamp uint64
}

func segmentPath(dir string, base uint64, suffix string) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", base, suffix))
}

// openSegment opens or creates a segment's file, whose name ends in ".log" and state.
func (l *log) openSegment(base uint64, state string) (*segment, error) {
	file, err := l.files.OpenFile(segmentPath(l.dir, base, logSuffix+state), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &segment{files: l.files, base: base, file: file, size: info.Size, next: base}, nil
}

// read returns the segment's bytes from a position on.
func (s *segment) read(from int64) ([]byte, error) {
	data := make([]byte, s.size-from)
	n, err := s.file.ReadAt(data, from)
	if errors.Is(err, io.EOF) { // another program has truncated the file
		err = nil
	}
	return data[:n], err
}

// note accounts for a batch at a position, and reports whether it has got an index entry.
func (s *segment) note(b batch, position int64) (indexed bool) {
	s.next = b.next()
	s.maxTimestamp = max(s.maxTimestamp, be.Uint64(b[maxTimestampAt:]))
	if position-s.lastIndexed() <= indexInterval {
		return false
	}
	s.index = be.AppendUint32(s.index, uint32(s.next-1-s.base))
	s.index = be.AppendUint32(s.index, uint32(position))
	return true
}

// lastIndexed returns the position in the last index entry.
func (s *segment) lastIndexed() int64 {
	if len(s.index) < indexEntrySize {
		return 0
	}
	return int64(be.Uint32(s.index[len(s.index)-4:]))
}

func (s *segment) append(b batch) error {
	if _, err := s.file.WriteAt(b, s.size); err != nil {
		return err
	}
	indexed := s.note(b, s.size)
	s.size += int64(len(b))
	if !indexed || s.indexFile == nil {
		return nil
	}
	entry := len(s.index) - indexEntrySize
	_, err := s.indexFile.WriteAt(s.index[entry:], int64(entry))
	return err
}

// keepOnly rebuilds the segment's state from its first batches, and truncates the file after them.
func (s *segment) keepOnly(batches []batch) error {
	s.size, s.next, s.index, s.maxTimestamp = 0, s.base, nil, 0
	for _, b := range batches {
		s.note(b, s.size)
		s.size += int64(len(b))
	}
	return s.trim()
}

// trim truncates a file that is longer than the broker remembers.
func (s *segment) trim() error {
	info, err := s.file.Stat()
	if err != nil || info.Size <= s.size {
		return err
	}
	return s.file.Truncate(s.size)
}

// activate extends the indexes for new entries.
func (s *segment) activate(dir string) error {
	if err := s.writeIndexes(dir, ""); err != nil {
		return err
	}
	if err := s.files.Truncate(segmentPath(dir, s.base, timeIndexSuffix), activeIndexSize); err != nil {
		return err
	}

	var err error
	s.indexFile, err = s.files.OpenFile(segmentPath(dir, s.base, indexSuffix), os.O_RDWR)
	if err != nil {
		return err
	}
	return s.indexFile.Truncate(activeIndexSize)
}

// writeIndexes leaves both indexes with just their entries.
func (s *segment) writeIndexes(dir, state string) error {
	if err := s.unmapIndex(); err != nil {
		return err
	}
	var timeIndex []byte
	if s.maxTimestamp > 0 {
		timeIndex = be.AppendUint32(be.AppendUint64(nil, s.maxTimestamp), uint32(s.next-1-s.base))
	}
	return errors.Join(
		rewrite(s.files, segmentPath(dir, s.base, indexSuffix+state), s.index),
		rewrite(s.files, segmentPath(dir, s.base, timeIndexSuffix+state), timeIndex),
	)
}

func (s *segment) unmapIndex() error {
	f := s.indexFile
	s.indexFile = nil
	if f == nil {
		return nil
	}
	return f.Close()
}

func (s *segment) close() error { return errors.Join(s.unmapIndex(), s.file.Close()) }

// rename changes the state in the names of the segment's files, and returns their new paths. Like
// Kafka, it ignores an index that does not exist.
func (s *segment) rename(dir, from, to string) (paths []string, _ error) {
	for _, suffix := range []string{logSuffix, indexSuffix, timeIndexSuffix} {
		path := segmentPath(dir, s.base, suffix+to)
		err := s.files.Rename(segmentPath(dir, s.base, suffix+from), path)
		if err != nil && (suffix == logSuffix || !errors.Is(err, fs.ErrNotExist)) {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

// rewrite replaces a file's content in place.
func rewrite(files vfs.Files, path string, content []byte) error {
	return files.With(path, os.O_RDWR|os.O_CREATE, func(f vfs.File) error {
		_, err := f.WriteAt(content, 0)
		return errors.Join(err, f.Truncate(int64(len(content))), f.Sync())
	})
}

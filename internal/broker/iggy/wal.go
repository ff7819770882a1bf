package iggy

import (
	"encoding/binary"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
)

// The write-ahead log (WAL) of a partition writes each batch into its segment before the batch is committed,
// through a hard link of its own. It also creates the next segment. A view change truncates the uncommitted
// batches, and leaves the names of the segments that they had begun. Only a checkpoint removes the links,
// and an idle partition takes none (core/journal/src/partition_journal/segments.rs in apache/iggy).

// walPrefix begins the names of the directories of a partition that have a WAL.
const walPrefix = "prepares-"

// InWAL reports whether the WAL has a hard link to a file of a partition.
func InWAL(dir int, name string) bool { return walOf(dir, name) != "" }

// IsCommitted reports whether the server's files show that all messages of a sealed segment are committed.
// next is the base offset of the following segment.
//
// The server creates a segment's index only when it has flushed the segment before it, and flushes only
// committed messages. The last flush may never come, so the records of the WAL count too.
func IsCommitted(dir int, start, next uint64) bool {
	var index unix.Stat_t
	hasIndex := func(base uint64) bool {
		return linux.Stat(dir, segment.FormatBaseOffset(base)+".index", &index) == nil
	}

	wal := walOf(dir, segment.FormatBaseOffset(start)+".log")
	if wal == "" {
		return hasIndex(start) && index.Size > 0 // otherwise a view change has left the file behind
	}
	return hasIndex(next) || slices.ContainsFunc(namesIn(dir, wal), func(name string) bool {
		return path.Ext(name) == ".wal" && committedBelowIn(dir, path.Join(wal, name)) > start
	})
}

// walOf returns the directory of the WAL that has a hard link to a file, or "".
func walOf(dir int, name string) string {
	var file unix.Stat_t
	if linux.Stat(dir, name, &file) != nil || file.Nlink < 2 {
		return ""
	}

	for _, wal := range namesIn(dir, ".") {
		isLink := func(link string) bool {
			var st unix.Stat_t
			return linux.Stat(dir, path.Join(wal, link), &st) == nil && st.Ino == file.Ino
		}
		if strings.HasPrefix(wal, walPrefix) && slices.ContainsFunc(namesIn(dir, wal), isLink) {
			return wal
		}
	}
	return ""
}

// namesIn lists a directory. An unreadable one has no names.
func namesIn(parent int, name string) []string {
	dir, err := linux.Open(parent, name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(dir)

	names, _ := linux.Names(dir)
	return names
}

// committedBelowIn is committedBelow for a file. An unreadable one shows nothing.
func committedBelowIn(dir int, name string) uint64 {
	fd, err := linux.Open(dir, name, unix.O_RDONLY, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return 0
	}
	return committedBelow(linux.Reader(fd), st.Size)
}

const (
	// walBlock is the size of a record of the WAL, in bytes.
	walBlock = 4096
	// maxRecords limits the search in a WAL. By default, the server flushes after 1,024 operations.
	maxRecords = 2048
)

// committedBelow returns an offset such that the segments with a lower base offset are sealed and committed.
// That is the segment of the oldest uncommitted batch, or else of the newest batch. It returns 0 if the last
// records are not intact.
func committedBelow(wal io.ReaderAt, size int64) (start uint64) {
	var newest walRecord
	found := false
	block := make([]byte, walBlock)
	blocks := size / walBlock

	for age := range min(blocks, maxRecords) {
		if _, err := wal.ReadAt(block, (blocks-1-age)*walBlock); err != nil {
			return 0
		}
		r, ok := parseRecord(block)
		if age == 0 {
			newest = r
		}
		if !ok || r.op != newest.op-uint64(age) {
			return 0
		}

		isCommitted := r.op <= newest.commit
		if r.isBatch && !(found && isCommitted) {
			start = r.segment
			found = true
		}
		if found && isCommitted {
			return start
		}
	}

	if blocks > maxRecords {
		return 0
	}
	return start // a checkpoint has covered the operations before the first record
}

// A walRecord describes one operation.
type walRecord struct {
	op      uint64 // the number of the operation
	commit  uint64 // the highest committed number when the primary prepared the operation
	isBatch bool
	segment uint64 // the base offset of the segment that has the batch
}

// parseRecord decodes a block, and clears its checksum. A record has a prefix and the header of the operation.
// That of a batch ends with the location of the batch.
func parseRecord(block []byte) (r walRecord, ok bool) {
	const (
		kindAt, checksumAt     = 4, 16
		prefixSize, headerSize = 32, 256
		opAt, commitAt         = prefixSize + 176, prefixSize + 184
		segmentAt              = prefixSize + headerSize + 8
		batchKind              = 1
	)
	le := binary.LittleEndian

	end := prefixSize + int64(le.Uint32(block))
	want := le.Uint64(block[checksumAt:])
	le.PutUint64(block[checksumAt:], 0)
	if end < prefixSize+headerSize || end > walBlock || xxh3.Hash(block[:end]) != want {
		return walRecord{}, false
	}

	r.op = le.Uint64(block[opAt:])
	r.commit = le.Uint64(block[commitAt:])
	r.isBatch = le.Uint32(block[kindAt:]) == batchKind
	r.segment = le.Uint64(block[segmentAt:])
	return r, true
}

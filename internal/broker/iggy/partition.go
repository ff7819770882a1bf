package iggy

import (
	"cmp"
	"encoding/binary"
	"io"
	"io/fs"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/broker/segment"
)

const (
	// purgeFile records the last purge that the partition has applied. Without it the server applies
	// that purge again.
	purgeFile = "purge.gen"
	// anchorSuffix ends the name of the file that makes a gap before a segment legal.
	anchorSuffix = ".anchor"

	maxPartitionFile = 64 << 10 // bytes
)

// OffsetDirs returns the directories of a partition that have one file for each consumer or group.
func OffsetDirs() []string { return []string{"offsets/consumers", "offsets/groups"} }

// PartitionFiles returns purge.gen, the anchors and the consumer offsets of a partition, by their
// paths from its directory. If a file cannot be read, it returns the others with the first error.
//
// The superblocks are left out. They record the next offset, which may be beyond a restored log, and
// the server would then continue there without having the messages in between.
func PartitionFiles(dir int) (map[string][]byte, error) {
	owner, err := brokeruser.OwnerOf(dir)
	if err != nil {
		return nil, err
	}

	files := map[string][]byte{}
	var failure error
	for _, at := range append(OffsetDirs(), ".") {
		failure = cmp.Or(failure, readFiles(owner, dir, at, files, maxPartitionFile, IsPartitionFile))
	}
	return files, failure
}

// IsPartitionFile reports whether [PartitionFiles] would copy the file with this path.
func IsPartitionFile(name string) bool {
	_, anchor := AnchorOf(name)
	return anchor || name == purgeFile || (fs.ValidPath(name) && IsOffsetFile(name))
}

// InitializationDir is the directory in the root in which servers after 0.9 record the partitions that
// have a write-ahead log. A single server does not serve such a partition without that log.
const InitializationDir = "partition-initialization"

// IsConsensusState reports whether an entry of a partition is a superblock, a write-ahead log, or the
// backup of a state transfer. They describe messages that a restored log may lack.
func IsConsensusState(name string) bool {
	return strings.HasPrefix(name, "superblock.") || strings.HasPrefix(name, "prepares-") ||
		strings.HasPrefix(name, ".install-")
}

// AnchorName returns the name of the anchor of the segment with this base offset.
func AnchorName(start uint64) string { return segment.FormatBaseOffset(start) + anchorSuffix }

// AnchorOf is the inverse of [AnchorName].
func AnchorOf(name string) (start uint64, ok bool) {
	start, suffix, ok := segment.ParseBaseOffset(name)
	return start, ok && suffix == anchorSuffix
}

const (
	// IndexEntry is the size of an index entry in bytes: offset, timestamp and position.
	IndexEntry = 24
	// indexInterval is the least distance between two entries of a rebuilt index, in bytes.
	indexInterval = 64 << 10
)

// IndexFits reports whether the server can find the end of a segment from its index.
func IndexFits(index []byte, size int64) bool {
	_, err := segment.Boundaries(index, size, segment.Iggy)
	return err == nil && len(index) > 0 && len(index)%IndexEntry == 0
}

// BuildIndex verifies a segment and returns an index for it, or nil and an error. The last batch
// always gets an entry: a startup then reads only that header, which every start file of the segment
// contains.
func BuildIndex(log io.Reader, size int64, start uint64) (index []byte, err error) {
	next := int64(0)
	_, err = segment.Walk(log, size, start, segment.Iggy, func(b segment.Batch) error {
		if b.Position >= next || b.Position+b.Size == size {
			for _, field := range []uint64{b.Base, uint64(b.FirstTimestamp), uint64(b.Position)} {
				index = binary.LittleEndian.AppendUint64(index, field)
			}
			next = b.Position + indexInterval
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return index, nil
}

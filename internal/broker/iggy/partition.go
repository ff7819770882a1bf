package iggy

import (
	"cmp"
	"io/fs"
	"path"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/brokeruser"
	"github.com/tierfs/tierfs/internal/broker/layout"
)

const maxPartitionFile = 64 << 10 // bytes

// OffsetDirs returns the directories of a partition that have one file for each consumer or group.
func OffsetDirs() []string { return []string{"offsets/consumers", "offsets/groups"} }

// PartitionFiles returns the anchors and the consumer offsets of a partition, by their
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
	return anchor || (fs.ValidPath(name) && IsOffsetFile(name))
}

// PartitionDir returns the path of a partition from the server's data directory.
func PartitionDir(p layout.Partition) string {
	stream, topic, _ := strings.Cut(p.Topic, "/")
	return path.Join("streams", stream, "topics", topic, "partitions", p.Number)
}

package iggy

import (
	"path"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/durable"
)

// These files decide how a server treats a partition that has segments but no write-ahead log.
const (
	// InitializationDir is the directory in the root that records the partitions which have had a write-ahead
	// log. A server does not serve such a partition without that log.
	InitializationDir = "partition-initialization"
	// RevisionFile names the creation of a partition in the metadata.
	RevisionFile = "created.revision"
	// MissingFile makes a node copy a partition from its peers, and keeps it from voting until then. It has
	// the content of RevisionFile.
	MissingFile = "materialization.missing"
	// EpochFile is in the root of a cluster's nodes only. It has the time at which the directory was empty.
	// The server discards an older partition that has no initialization record.
	EpochFile = "storage.epoch"
)

// InitializationRecord returns the path of a partition's file in [InitializationDir].
func InitializationRecord(p layout.Partition) string {
	return path.Join(InitializationDir, strconv.FormatUint(Namespace(p), 10), RevisionFile)
}

// IsConsensusState reports whether an entry of a partition is a superblock, a write-ahead log, or belongs
// to a state transfer. They describe messages that a restored log may lack.
func IsConsensusState(name string) bool {
	return strings.HasPrefix(name, "superblock.") || strings.HasPrefix(name, walPrefix) ||
		strings.HasPrefix(name, ".install-") || name == MissingFile
}

// HasOneReplica reports whether a partition's superblock shows that no other node has the partition. The server
// writes that superblock when it creates such a partition.
func HasOneReplica(dir int) bool {
	const replicasAt = 28 + 17 // after the header, the cluster's id and the replica's
	superblock, err := durable.ReadFile(dir, "superblock.a", maxPartitionFile)
	return err == nil && len(superblock) > replicasAt && superblock[replicasAt] == 1
}

package bucket

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/marker"
)

// HistoryDir is like [DeletedDir], for the manifests that have a [History].
const HistoryDir = "history"

// History turns a [FinalManifest] into a history manifest, which names the segments that Kafka has
// removed from a replica that still exists. Its Removed is the time of the last removal. It has its
// own keys and files, because tierfs 0.3.0 would take it for a deleted topic.
type History struct {
	Began time.Time `json:"began"` // the time of the first removal

	// Times has the time at which retention or DeleteRecords removed each upload of the manifest. The
	// LogStart and the leader epochs are those after the last removal. Times is nil if Cleaned is set.
	Times []time.Time `json:"times,omitempty"`
	// TrimmedEpochs are consecutive entries that Kafka has since trimmed from the replica's leader
	// epochs, each list in the form "0:0,1:20". It is nil if the writer did not record them.
	TrimmedEpochs []string `json:"trimmed_epochs,omitempty"`

	// Cleaned is set if the log cleaner has replaced the segments. Up to its Next, the manifest is the
	// version of the log at Began. Its later uploads are the segments that the cleaner has since
	// processed for the first time. CleanedEnd is the offset after the last replaced segment.
	Cleaned    bool   `json:"cleaned,omitempty"`
	CleanedEnd uint64 `json:"cleaned_end,omitempty"`
}

// VersionInterval is the longest time after which a pass of the log cleaner begins a new version in the history.
// A version expires as a whole, so its first removed records outlast their period by that much.
const VersionInterval = 30 * time.Minute

// A PartitionHash is the beginning of the ids of a partition's history manifests. With it, a reader
// finds them in a listing.
type PartitionHash [8]byte

// HashPartition returns the hash of a partition, whose name is that of its directory.
func HashPartition(topicID, name string) (h PartitionHash) {
	binary.BigEndian.PutUint64(h[:], xxh3.HashString(topicID+"/"+name))
	return h
}

// NewHistoryID returns the id for a new history manifest of a partition.
func NewHistoryID(h PartitionHash) FinalManifestID {
	id := marker.NewIncarnation()
	copy(id[:], h[:])
	return id
}

// HistoryPrefix returns the key prefix of all history manifests of a volume.
func HistoryPrefix(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, "history-")
}

// ParseHistoryKey returns the id in the key of a history manifest. ok is false for any other key.
func ParseHistoryKey(prefix, volume, key string) (id FinalManifestID, ok bool) {
	name, ok := strings.CutPrefix(key, HistoryPrefix(prefix, volume))
	id, err := marker.ParseIncarnation(name)
	return id, ok && err == nil
}

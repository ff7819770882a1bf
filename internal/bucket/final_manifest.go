package bucket

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/marker"
)

// DeletedDir is the directory in .tierfs that has one file for each [FinalManifest] of the volume,
// named by the manifest's id. It exists only once the volume has had such a manifest.
const DeletedDir = "deleted"

// MaxFinalManifest bounds an encoded [FinalManifest], in bytes.
const MaxFinalManifest = 256 << 20

// ManifestLag bounds the time from reading a volume's directories to stamping its manifest. A manifest
// from that soon after a removal does not show that the broker has created the directory again.
const ManifestLag = 30 * time.Second

// FinalManifest describes a replica of a Kafka partition at the moment when the broker removed it.
// Either the topic was deleted, or the replica moved to another broker or log directory. The volume
// keeps the uploads that a final manifest names for as long as the manifest exists.
type FinalManifest struct {
	Volume  string `json:"volume"`  // the volume's id
	Home    string `json:"home"`    // as in [VolumeManifest]
	Cluster string `json:"cluster"` // Kafka's cluster id; empty if unknown
	// Removed is when the broker removed the replica, and Until is when the volume deletes the
	// manifest. Both are by the writer's clock.
	Removed time.Time `json:"removed"`
	Until   time.Time `json:"until"`
	// Moved is set once the volume has seen that the partition continued on other volumes.
	Moved bool `json:"moved,omitempty"`
	// Manual is set if an operator has removed the directory or some of its files. The cluster then
	// still has the topic, and expects the replica on this broker.
	Manual bool `json:"manual,omitempty"`
	// LogStart is the log start offset, and Watermark is the last high watermark in the broker's
	// checkpoint.
	LogStart  uint64 `json:"log_start"`
	Watermark uint64 `json:"watermark"`
	// Checkpointed is the entry in the broker's checkpoint of log start offsets, if it had one. It is
	// below LogStart if the earlier records were in Kafka's own remote storage.
	Checkpointed *uint64 `json:"checkpointed,omitempty"`
	// Manifest has the directory's path before the removal, and the uploads with records at or above
	// LogStart. It may have no uploads, and then no incarnation either.
	Manifest Manifest `json:"manifest"`
	// History is nil unless the replica has continued, and has lost only the manifest's segments.
	History *History `json:"history,omitempty"`
}

// FinalManifestID is the id of a [FinalManifest]. It has the form of an incarnation. It is either
// random, or begins with a [Tag] that lets a reader skip the manifest without a GET:
//
//	bytes 0-4    tagMagic
//	bytes 5-7    hash of the topic's name
//	bytes 8-9    hash of the partition's name
//	bytes 10-15  random
type FinalManifestID = marker.Incarnation

// A Tag is the beginning of the ids of a topic's or a partition's final manifests. Different names can
// have the same tag.
type Tag string

const (
	tagMagic         = "final"
	topicTagSize     = 8
	partitionTagSize = 10
)

// TopicTag returns the tag of a topic's name.
func TopicTag(topic string) Tag {
	return Tag(binary.BigEndian.AppendUint64([]byte(tagMagic), xxh3.HashString(topic))[:topicTagSize])
}

// PartitionTag returns the tag of a partition's name, such as "orders-0".
func PartitionTag(name string) Tag {
	topic := TopicTag(name[:max(0, strings.LastIndexByte(name, '-'))])
	return Tag(binary.BigEndian.AppendUint64([]byte(topic), xxh3.HashString(name))[:partitionTagSize])
}

// NewFinalManifestID returns the id for a new final manifest of a partition. A [Truncated] name gets no
// tag, because the readers of other partitions need its manifest to tell their uploads apart.
func NewFinalManifestID(partition string) FinalManifestID {
	id := marker.NewIncarnation()
	if !Truncated(partition) {
		copy(id[:], PartitionTag(partition))
	}
	return id
}

// TagsOf returns the tags in an id. ok is false if the id is random.
func TagsOf(id FinalManifestID) (topic, partition Tag, ok bool) {
	return Tag(id[:topicTagSize]), Tag(id[:partitionTagSize]), string(id[:len(tagMagic)]) == tagMagic
}

// FinalManifestPrefix returns the key prefix of all final manifests of a volume.
func FinalManifestPrefix(prefix, volume string) string {
	return JoinKey(prefix, volume, StateDir, "deleted-")
}

// FinalManifestKey returns the key of a volume's final manifest.
func FinalManifestKey(prefix, volume string, id FinalManifestID) string {
	return FinalManifestPrefix(prefix, volume) + id.String()
}

// ParseFinalManifestKey is the inverse of [FinalManifestKey]. ok is false for any other key.
func ParseFinalManifestKey(prefix, volume, key string) (id FinalManifestID, ok bool) {
	name, ok := strings.CutPrefix(key, FinalManifestPrefix(prefix, volume))
	id, err := marker.ParseIncarnation(name)
	return id, ok && err == nil
}

package manifest

import (
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/layout"
	"github.com/tierfs/tierfs/segment"
)

// AddFiles sets the small files of a partition's manifest. After an error, the manifest has those
// that could be read.
//
// A producer snapshot that is too large or unreadable is left out without an error. It takes 46 bytes
// for each producer id, and a manifest is rewritten with every upload and read by every command. Kafka
// rebuilds the snapshot from the previous one, which is in the last segment's sidecar object.
func AddFiles(m *storefmt.Manifest, dir int, broker *layout.Broker) (err error) {
	m.Files, err = disk.ReadSmallFiles(dir, fixedFiles(broker))

	names := slices.DeleteFunc(broker.PartitionFiles(m.Next), func(name string) bool { return !isPerSegment(name) })
	snapshots, omitted := disk.ReadSmallFiles(dir, names)
	maps.Copy(m.Files, snapshots)
	m.SnapshotOmitted = omitted != nil
	return err
}

// Identified reports whether m, which may be nil, has the topic id. That is enough to keep the uploads
// of a removed partition or segment, for which there is no second attempt.
func Identified(m *storefmt.Manifest) bool { return m != nil && m.Files[storefmt.TopicFile] != nil }

// fixedFiles returns the names of a partition's small files that belong to no segment.
func fixedFiles(broker *layout.Broker) []string {
	return slices.DeleteFunc(broker.PartitionFiles(0), isPerSegment)
}

func isPerSegment(name string) bool {
	_, _, ok := segment.ParseBaseOffset(name)
	return ok
}

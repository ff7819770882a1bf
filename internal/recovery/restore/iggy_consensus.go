package restore

import (
	"errors"
	"io/fs"
	"maps"
	"path"

	"github.com/tierfs/tierfs/internal/broker/iggy"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/manifest"
)

// A restored partition has no write-ahead log, because that describes messages which may not be in the store.
// The server adopts such a partition only if it has no initialization record.
//
// A node of a cluster would then take itself for a new member. It would vote although it has lost messages, and
// exit when the primary sends it the first one. It must copy the partition from its peers instead, and
// reuses only segments that its own process has written. The store does not show whether the peers have
// survived, so the operator decides that they have not. A wrong guess that they have only delays the partition.

// detectCluster finds out whether the server is a node of a cluster. It takes the epoch out of the unknown
// files, because forgetInitialization writes it.
func (b *iggyRules) detectCluster() {
	_, stored := b.volume.Unknown[manifest.UnknownRoot][iggy.EpochFile]
	local := false
	if !b.Absent {
		local, _ = linux.Exists(b.Root, iggy.EpochFile)
	}
	b.inCluster = stored || local

	if files := maps.Clone(b.unknownFiles.byPartition[manifest.UnknownRoot]); files != nil {
		delete(files, iggy.EpochFile)
		b.unknownFiles.byPartition[manifest.UnknownRoot] = files
	}
}

// hasPeers reports whether other nodes may have a partition.
func (b *iggyRules) hasPeers(l *catalog.Reader) bool {
	return b.inCluster && (l.Iggy.Listed == nil || !l.Iggy.Listed.OneReplica)
}

// revisionOf returns the revision that belongs to a restored log, if the store has it.
func (b *iggyRules) revisionOf(l *catalog.Reader) (revision bucket.UnknownFile, known bool) {
	files, _ := b.unknownOf(l)
	revision, known = files[iggy.RevisionFile]
	return revision, known
}

// markMissing makes a node copy a partition from its peers. dir has the partition's other files.
func (b *iggyRules) markMissing(l *catalog.Reader, dir int) error {
	revision, known := b.revisionOf(l)
	if !known || !b.hasPeers(l) {
		return nil
	}
	return b.writeUnknown(dir, iggy.MissingFile, revision)
}

// forgetInitialization removes the initialization records of the restored partitions. It also resets the epoch
// of a cluster's node, which would otherwise discard those that are older.
func (b *iggyRules) forgetInitialization() error {
	aside := setAside(b.staging)
	for name := range b.journal.Planned {
		if b.inCluster && aside[name] != "" { // with a record and no directory, the node copies the partition
			continue
		}
		partition, _ := b.unknownFiles.broker.Classify(name)
		record := iggy.InitializationRecord(partition)
		err := inDir(b.Root, path.Dir(record), func(dir int) error { return durable.Unlink(dir, path.Base(record)) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	if !b.inCluster {
		return nil
	}
	return b.writeUnknown(b.Root, iggy.EpochFile, bucket.UnknownFile{Content: make([]byte, 8), Mode: 0o644})
}

func (b *iggyRules) adviseOnCluster() {
	if !b.inCluster || len(b.journal.Planned) == 0 {
		return
	}
	b.warnFirst("this node will copy its restored partitions from the other nodes, because Iggy cannot use the stored segments for that. " +
		"If all nodes have lost their disks, restore all of them, and run `find streams -name " + iggy.MissingFile + " -delete` " +
		"in each data directory before you start any. A partition that no other node has needs that too if it stays unavailable; " +
		"see docs/iggy.md#restore-a-lost-disk")
}

package catalog

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// KafkaLog has what only a log of Kafka has. Its fields are zero for other layouts.
type KafkaLog struct {
	// Epochs is the log's lineage, including the epochs that begin at or after its end.
	Epochs kafka.Epochs
	// Overwritten is set if only a query with this [AttachQuery.Point] returns these records.
	Overwritten bool
	// RemovedBelow is Kafka's last known log start offset. It differs from Start for a query with a seek,
	// with KeepStart or with IncludeRemoved.
	RemovedBelow uint64
	// RemoteStart is nil unless the records before Start are in Kafka's own remote storage. It is
	// then the first of their offsets, and the log has a [RemoteStorage] finding.
	RemoteStart *uint64
	// HistoryHint is a clause for a message about missing records. It names --include-removed if the
	// query has left out a history, and is otherwise empty.
	HistoryHint string
	// CleanedTo is an offset from which on the log cleaner has used no record to supersede another. It
	// is [Unbounded] for a compacted log unless the query has IncludeRemoved.
	CleanedTo uint64

	start     startEvidence
	version   version
	snapshots snapshots
	// includesRemoved is [AttachQuery.IncludeRemoved], and unlinked has the starts of the epochs before
	// which [chainBuilder.reportUnlinked] has then added a gap.
	includesRemoved bool
	unlinked        []uint64

	log *Log
}

// Kafka returns the part of the log that is specific to Kafka.
func (l *Log) Kafka() KafkaLog {
	k := l.kafka
	k.log = l
	return k
}

// Files returns the small files of the partition's directory, by name: the topic id, the leader
// epochs, and the producer snapshot at Next if a manifest has one.
func (k KafkaLog) Files() map[string][]byte {
	from := k.log.Start
	if k.start.remote != nil {
		from = k.start.remote.epochsFrom
	}
	var epochs kafka.Epochs
	for i, e := range k.Epochs {
		ended := i+1 < len(k.Epochs) && k.Epochs[i+1].Start <= from
		if !ended && e.Start < k.log.End() && from < k.log.End() {
			epochs = append(epochs, kafka.Epoch{Epoch: e.Epoch, Start: max(e.Start, from)})
		}
	}
	files := map[string][]byte{
		bucket.TopicFile:       kafka.FormatTopicFile(k.log.TopicID),
		bucket.LeaderEpochFile: kafka.FormatEpochs(epochs),
	}
	if k.HasSnapshot() {
		files[segment.FormatBaseOffset(k.log.Next)+snapshotSuffix] = k.snapshots.at[k.log.Next]
	}
	return files
}

// HasSnapshot reports whether [KafkaLog.Files] has the producer snapshot at Next. Without it a broker
// reads the last segment when it opens the log.
func (k KafkaLog) HasSnapshot() bool {
	return len(k.log.Segments) > 0 && len(k.snapshots.at[k.log.Next]) > 0
}

// DivergesAt compares the log's lineage with a replica's leader-epoch-checkpoint. It returns the
// first offset at which they differ, or Unbounded, and whether the replica has seen the later
// epoch.
func (k KafkaLog) DivergesAt(checkpoint []byte) (offset uint64, newer bool) {
	other, _ := kafka.ParseEpochs(checkpoint) // without epochs nothing differs
	offset = divergence(k.Epochs, other, k.log.Compacted)
	return offset, other.Last().Epoch > k.Epochs.Last().Epoch
}

// CheckpointEntry returns the entry that a directory with this log needs in Kafka's checkpoint of
// log start offsets. first is the base offset of the directory's first segment. Without an entry,
// an ordinary log starts there, and Kafka keeps all remote segments of any other.
func (k KafkaLog) CheckpointEntry(first uint64) (offset uint64, needed bool) {
	switch {
	case k.start.remote == nil || !k.start.remote.protected:
		hadEntry := k.log.Start > 0 && k.start.hasEntry
		return k.log.Start, k.log.Start > first || hadEntry
	case k.start.remote.hasEntry:
		return k.start.remote.epochsFrom, true
	}
	return 0, false
}

// StartOffset returns Kafka's log start offset, below which a broker may delete everything. It is not
// known if the epochs suggest remote segments and the store has no checkpoint that covers them.
func (k KafkaLog) StartOffset() (offset uint64, known bool) {
	if k.RemoteStart != nil {
		return *k.RemoteStart, k.log.StartKnown && k.start.remote.hasEntry
	}
	return k.log.Start, k.log.StartKnown && k.start.remote == nil
}

// AllBeganAfter reports whether every replica is known to have begun after an offset before a time. The
// replicas delete their segments independently, so only that says something about the leader.
func (k KafkaLog) AllBeganAfter(offset uint64, t time.Time) bool {
	for _, reports := range k.start.replicaReports {
		began := func(one *report) bool { return one.start > offset && !one.since().IsZero() && one.since().Before(t) }
		if !slices.ContainsFunc(reports, began) {
			return false
		}
	}
	return len(k.start.replicaReports) > 0
}

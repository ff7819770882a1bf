package catalog

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// KafkaLog has what only a log of Kafka has. Its fields are zero for other layouts.
//
// The examples in this file write a leader epoch as epoch:offset. [0:0 3:120] says that epoch 0 begins at
// offset 0, and epoch 3 at offset 120.
type KafkaLog struct {
	// Epochs is the log's lineage, including the epochs that begin at or after its end.
	Epochs kafka.Epochs
	// Overwritten is set if the broker has used these offsets again, so that only a query with this
	// [AttachQuery.Point] returns these records.
	Overwritten bool
	// RemovedBelow is Kafka's last known log start offset, wherever the query makes the log begin. If it
	// is 200, a query with IncludeRemoved may have the Start 100, and one with a seek the Start 500.
	RemovedBelow uint64
	// RemoteStart is nil unless the records before Start are in Kafka's own remote storage. If those are
	// the offsets 50 to 199, it is 50, and the log has a [RemoteStorage] finding.
	RemoteStart *uint64
	// HistoryHint is a clause for a message about missing records. It names --include-removed if the
	// query has left out a history, and is otherwise empty.
	HistoryHint string
	// CleanedTo is an offset from which on the log cleaner has used no record to supersede another. If it
	// is 300, the log may lack a key's record 100 because of record 250, so it cannot be truncated at 200.
	// It is [Unbounded] for a compacted log unless the query has IncludeRemoved.
	CleanedTo uint64

	start           startEvidence
	version         version
	snapshots       snapshots
	includesRemoved bool     // see [AttachQuery.IncludeRemoved]
	unlinked        []uint64 // the starts of the epochs before which [chainBuilder.reportUnlinked] has added a gap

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
	files := map[string][]byte{
		bucket.TopicFile:       kafka.FormatTopicFile(k.log.TopicID),
		bucket.LeaderEpochFile: kafka.FormatEpochs(k.directoryEpochs()),
	}
	if k.HasSnapshot() {
		files[segment.FormatBaseOffset(k.log.Next)+bucket.SnapshotSuffix] = k.snapshots.at[k.log.Next]
	}
	return files
}

// directoryEpochs returns the lineage, trimmed to the log's offsets as Kafka would trim it. For the
// offsets 150 to 299, the lineage [0:0 1:100 2:200 3:300] becomes [1:150 2:200].
func (k KafkaLog) directoryEpochs() (trimmed kafka.Epochs) {
	from, end := k.log.Start, k.log.End()
	if remote := k.start.remote; remote != nil {
		from = remote.epochsFrom // Kafka cannot find a remote segment below the first epoch
	}
	if from >= end {
		return nil
	}

	for i, e := range k.Epochs {
		endsBeforeLog := i+1 < len(k.Epochs) && k.Epochs[i+1].Start <= from
		if !endsBeforeLog && e.Start < end {
			trimmed = append(trimmed, kafka.Epoch{Epoch: e.Epoch, Start: max(e.Start, from)})
		}
	}
	return trimmed
}

// HasSnapshot reports whether [KafkaLog.Files] has the producer snapshot at Next. Without it a broker
// reads the last segment when it opens the log.
func (k KafkaLog) HasSnapshot() bool {
	return len(k.log.Segments) > 0 && len(k.snapshots.at[k.log.Next]) > 0
}

// DivergesAt compares the log's lineage with a replica's leader-epoch-checkpoint. It returns the
// first offset at which they differ, or Unbounded, and whether the replica has seen the later
// epoch. The lineage [0:0 1:100] and a replica with [0:0 2:80] differ from offset 80 on, and the
// replica is newer.
func (k KafkaLog) DivergesAt(checkpoint []byte) (offset uint64, newer bool) {
	other, _ := kafka.ParseEpochs(checkpoint) // without epochs nothing differs
	offset = divergence(k.Epochs, other, k.log.Compacted)
	return offset, other.Last().Epoch > k.Epochs.Last().Epoch
}

// CheckpointEntry returns the entry that a directory with this log needs in Kafka's checkpoint of
// log start offsets. first is the base offset of the directory's first segment.
//
// Without an entry, Kafka starts an ordinary log at first, and keeps all remote segments of a log with
// remote storage (see remote_storage.go). For a first segment at 100:
//
//	Log                                        Entry  Reason
//	starts at 130                              130    the deleted records 100 to 129 would come back
//	starts at 100                              none   unless a replica's checkpoint had 100
//	is remote from 20, as a checkpoint says    20     an entry of 100 would delete the remote segments
//	is remote, and no checkpoint has an entry  none   any entry might delete remote segments
func (k KafkaLog) CheckpointEntry(first uint64) (offset uint64, needed bool) {
	remote := k.start.remote
	if remote != nil && remote.protected {
		if !remote.hasEntry {
			return 0, false
		}
		return remote.epochsFrom, true
	}

	start := k.log.Start
	startsInsideSegment := start > first
	hadEntry := start > 0 && k.start.hasEntry
	return start, startsInsideSegment || hadEntry
}

// StartOffset returns Kafka's log start offset, below which a broker may delete everything.
//
// That is Start for an ordinary log. If Start is 100 but the epochs begin at 20, the offsets 20 to 99 may
// be in Kafka's remote storage. The offset is then known only if a replica's checkpoint confirms it.
func (k KafkaLog) StartOffset() (offset uint64, known bool) {
	remote := k.start.remote
	if k.RemoteStart != nil {
		return *k.RemoteStart, k.log.StartKnown && remote.hasEntry
	}
	return k.log.Start, k.log.StartKnown && remote == nil
}

// allStartedAbove reports whether the log of every replica is known to have started above an offset
// before the time t.
//
// Suppose that the leader had offset 100 at 12:00. A replica that started at 200 by 11:50 shows nothing,
// because replicas delete their segments independently. If all did, the store lacks what the leader had.
func (k KafkaLog) allStartedAbove(offset uint64, t time.Time) bool {
	startedAbove := func(r *report) bool {
		since := r.since()
		return r.start > offset && !since.IsZero() && since.Before(t)
	}
	for _, reports := range k.start.replicaReports {
		if !slices.ContainsFunc(reports, startedAbove) {
			return false
		}
	}
	return len(k.start.replicaReports) > 0
}

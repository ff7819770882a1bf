package catalog

import "slices"

// With remote.storage.enable, Kafka copies segments to its own remote storage and deletes them from
// the log directory without moving the log start offset. [Log.Start] is then only the local log
// start offset. Two files show that, without a connection to Kafka:
//
//   - The leader epochs begin before the first segment. For any other topic, Kafka truncates them
//     whenever it deletes a segment, although the file may lag by a moment.
//   - The checkpoint of log start offsets has an entry below the first segment. For any other
//     topic, such an entry is a leftover of DeleteRecords that lasts for up to a minute.
//
// A directory needs both files to go back that far: Kafka deletes the remote segments below the
// checkpoint, and cannot find those below the first epoch. Keeping the epochs does an ordinary log
// no harm, so the first sign is enough for that. Only both signs together make a finding.

// RemoteLogMetadata is the topic of Kafka's own tiered storage. Unlike Kafka's other internal
// topics, it is uploaded. Its records describe the cluster that wrote them.
const RemoteLogMetadata = "__remote_log_metadata"

// findRemoteStorage decides whether the log continues below Start in Kafka's own remote storage.
func (tl *timeline) findRemoteStorage() {
	epochsFrom := tl.Start
	addHistoryPart := func(start uint64, epochs []Epoch) {
		if start == tl.Start && len(epochs) > 0 { // the epochs of an outdated report do not count
			epochsFrom = min(epochsFrom, epochs[0].Start)
		}
	}
	var checkpointed []uint64
	for _, r := range tl.replicas {
		for _, one := range r.reports {
			addHistoryPart(one.start, one.epochs)
		}
		if r.checkpointed != nil && *r.checkpointed <= tl.Start { // a higher one is of another history
			checkpointed = append(checkpointed, *r.checkpointed)
		}
	}
	for _, t := range tl.tails {
		addHistoryPart(t.Start, t.epochs)
	}
	tl.startHasEntry = slices.Contains(checkpointed, tl.Start)
	if epochsFrom == tl.Start || tl.startHasEntry {
		return
	}
	tl.epochsFrom = &epochsFrom
	if len(checkpointed) == 0 && tl.deletedWithRemoteStorage() {
		checkpointed = []uint64{epochsFrom}
	}
	if len(checkpointed) == 0 {
		return
	}
	start := slices.Max(checkpointed)
	tl.RemoteStart, tl.epochsFrom = &start, &start
	tl.add(RemoteStorage, start, tl.Start-1, "offsets %d to %d are only in Kafka's own remote storage (remote.storage.enable), which tierfs does not read", start, tl.Start-1)
}

// deletedWithRemoteStorage reports whether only final manifests describe the log, and its cluster
// uses Kafka's remote storage. That replaces the second sign, which the final manifests of 0.3.0
// lack.
func (tl *timeline) deletedWithRemoteStorage() bool {
	if len(tl.replicas) == 0 || slices.ContainsFunc(tl.replicas, func(r *replica) bool { return r.removal == nil }) {
		return false
	}
	for _, v := range tl.c.volumes {
		for name := range v.dirs {
			if TopicOf(name) == RemoteLogMetadata && tl.replicas[0].removal.inCluster(v.Cluster) {
				return true
			}
		}
	}
	return false
}

// CheckpointEntry returns the entry that a directory with this log needs in Kafka's checkpoint of
// log start offsets. first is the base offset of the directory's first segment. Without an entry,
// an ordinary log starts there, and Kafka keeps all remote segments of any other.
func (l *Log) CheckpointEntry(first uint64) (offset uint64, needed bool) {
	if l.RemoteStart != nil {
		return *l.RemoteStart, true
	}
	return l.Start, l.Start > first || l.Start > 0 && l.startHasEntry
}

// KafkaStart returns Kafka's log start offset, below which a broker may delete everything. It is not
// known if the epochs suggest remote segments and the store has no checkpoint that covers them.
func (l *Log) KafkaStart() (offset uint64, known bool) {
	if l.RemoteStart != nil {
		return *l.RemoteStart, l.StartKnown
	}
	return l.Start, l.StartKnown && l.epochsFrom == nil
}

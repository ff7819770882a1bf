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
// no harm, so the first sign is enough for that. A finding also needs the second sign, or else a
// cluster with [RemoteLogMetadata]: Kafka writes the entry only once a minute, and the final manifests
// of 0.3.0 lack it.

// RemoteLogMetadata is the topic of Kafka's own tiered storage. Unlike Kafka's other internal
// topics, it is uploaded. Its records describe the cluster that wrote them.
const RemoteLogMetadata = "__remote_log_metadata"

// findRemoteStorage decides whether the log continues below its first local segment in Kafka's own
// remote storage.
func (tl *timeline) findRemoteStorage() {
	local := tl.RemovedBelow
	epochsFrom, atRemoval := tl.firstEpochOffset(local)
	var checkpointed []uint64
	for _, r := range tl.replicas {
		if r.checkpointed != nil && *r.checkpointed <= local { // a higher one is of another history
			checkpointed = append(checkpointed, *r.checkpointed)
		}
	}
	tl.startHasEntry = slices.Contains(checkpointed, local)
	if epochsFrom == local || tl.startHasEntry {
		return
	}
	tl.epochsFrom = &epochsFrom
	if len(checkpointed) > 0 {
		tl.remoteEntry = new(slices.Max(checkpointed))
		tl.epochsFrom = tl.remoteEntry
	}
	if len(checkpointed) > 0 || !atRemoval && tl.clusterHasRemoteStorage() {
		tl.RemoteStart = tl.epochsFrom
	}
}

// firstEpochOffset returns the lowest offset at which the leader epochs of a replica began while its
// first local offset was the given one, and at most that offset. atRemoval is set if only history
// manifests describe that state so far. They have the epochs from the moment at which the file may lag.
func (tl *timeline) firstEpochOffset(local uint64) (first uint64, atRemoval bool) {
	first = local
	reported := false
	add := func(start uint64, epochs []Epoch) {
		if start == local && len(epochs) > 0 {
			first = min(first, epochs[0].Start)
			reported = true
		}
	}
	for _, r := range tl.replicas {
		for _, one := range r.reports {
			add(one.start, one.epochs)
		}
	}
	for _, t := range tl.tails {
		add(t.Start, t.epochs)
	}
	if reported {
		return first, false
	}
	for _, h := range tl.histories {
		add(h.LogStart, epochsIn(h.Manifest.Files))
	}
	return first, true
}

// clusterHasRemoteStorage reports whether the log's cluster uses Kafka's remote storage.
func (tl *timeline) clusterHasRemoteStorage() bool {
	for _, v := range tl.c.volumes {
		sameCluster := func(r *replica) bool {
			if r.removal != nil {
				return r.removal.inCluster(v.Cluster)
			}
			return r.volume.Cluster == v.Cluster
		}
		for name := range v.dirs {
			if TopicOf(name) == RemoteLogMetadata && slices.ContainsFunc(tl.replicas, sameCluster) {
				return true
			}
		}
	}
	return false
}

const onlyRemote = "only in Kafka's own remote storage (remote.storage.enable), which tierfs does not read"

// reportRemoteStorage reports the remote records that precede the log. backup.history may have
// supplied some or all of them.
func (cb *chainBuilder) reportRemoteStorage() {
	first := min(cb.Start, cb.RemovedBelow)
	if cb.RemoteStart == nil || *cb.RemoteStart >= first {
		cb.RemoteStart = nil
		return
	}
	cb.add(RemoteStorage, *cb.RemoteStart, first-1, "offsets %d to %d are %s", *cb.RemoteStart, first-1, onlyRemote)
}

// CheckpointEntry returns the entry that a directory with this log needs in Kafka's checkpoint of
// log start offsets. first is the base offset of the directory's first segment. Without an entry,
// an ordinary log starts there, and Kafka keeps all remote segments of any other.
func (l *Log) CheckpointEntry(first uint64) (offset uint64, needed bool) {
	if l.remoteEntry != nil {
		return *l.remoteEntry, true
	}
	return l.Start, l.Start > first || l.Start > 0 && l.startHasEntry
}

// KafkaStart returns Kafka's log start offset, below which a broker may delete everything. It is not
// known if the epochs suggest remote segments and the store has no checkpoint that covers them.
func (l *Log) KafkaStart() (offset uint64, known bool) {
	if l.RemoteStart != nil {
		return *l.RemoteStart, l.StartKnown && l.remoteEntry != nil
	}
	return l.Start, l.StartKnown && l.epochsFrom == nil
}

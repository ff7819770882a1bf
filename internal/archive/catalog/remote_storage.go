package catalog

import (
	"cmp"
	"slices"
)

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

// remoteSigns describes a log whose leader epochs begin before its first local segment.
type remoteSigns struct {
	epochsFrom uint64 // where the leader epochs of a new directory begin
	hasEntry   bool   // the checkpoint of log start offsets has that offset
	protected  bool   // a second sign forbids an entry that would delete remote segments
}

// findRemoteStorage decides whether the log continues below its first local segment in Kafka's own
// remote storage.
func (inv *inventory) findRemoteStorage() {
	local := inv.RemovedBelow
	var entries []uint64
	redundant := false // an entry is not inside its replica's segments, as that of an ordinary log is
	for _, r := range inv.replicas {
		if r.checkpointed != nil && *r.checkpointed <= local { // a higher one is of another lineage
			entries = append(entries, *r.checkpointed)
			if r.state != nil && *r.checkpointed <= r.state.start {
				redundant = true
			}
		}
	}
	inv.startHasEntry = slices.Contains(entries, local)
	latest := inv.latestWithEpochs(local)
	if latest == nil || latest.epochs[0].Start >= latest.start || inv.startHasEntry {
		return
	}
	start := latest.epochs[0].Start
	switch {
	case len(entries) > 0:
		start = slices.Max(entries)
		inv.remote = &remoteSigns{epochsFrom: start, hasEntry: true, protected: true}
	case inv.clusterHasRemoteStorage():
		inv.remote = &remoteSigns{epochsFrom: min(start, inv.lineage.FirstOffset()), protected: true}
	default:
		inv.remote = &remoteSigns{epochsFrom: start}
	}
	if inv.remote.protected && (!latest.atRemoval || redundant) {
		inv.RemoteStart = &start
	}
}

// latestWithEpochs returns the report with leader epochs whose start is closest to the first local
// offset, or nil. It prefers one whose epochs are unlikely to lag, and then the earliest epochs.
func (inv *inventory) latestWithEpochs(local uint64) *report {
	reports := slices.DeleteFunc(inv.reports(), func(r *report) bool { return len(r.epochs) == 0 || r.start > local })
	if len(reports) == 0 {
		return nil
	}
	return slices.MinFunc(reports, func(a, b *report) int {
		return cmp.Or(
			cmp.Compare(b.start, a.start),
			rank(!a.atRemoval, !b.atRemoval),
			cmp.Compare(a.epochs[0].Start, b.epochs[0].Start),
		)
	})
}

// clusterHasRemoteStorage reports whether the log's cluster uses Kafka's remote storage.
func (inv *inventory) clusterHasRemoteStorage() bool {
	for _, v := range inv.c.volumes {
		sameCluster := func(r *replica) bool {
			if r.removal != nil {
				return r.removal.inCluster(v.Cluster)
			}
			return r.volume.Cluster == v.Cluster
		}
		if v.hasRemoteStorage && slices.ContainsFunc(inv.replicas, sameCluster) {
			return true
		}
	}
	return false
}

const remoteStorageName = "Kafka's own remote storage (remote.storage.enable), which tierfs does not read"

// reportRemoteStorage reports the remote records that precede the log. backup.history may have
// supplied some or all of them.
func (cb *chainBuilder) reportRemoteStorage() {
	first := min(cb.Start, cb.RemovedBelow)
	if cb.RemoteStart == nil || *cb.RemoteStart >= first {
		cb.RemoteStart = nil
		return
	}
	where := "only in " + remoteStorageName
	if cb.HistoryHint != "" {
		where = "in " + remoteStorageName + cb.HistoryHint
	}
	cb.add(RemoteStorage, *cb.RemoteStart, first-1, "offsets %d to %d are %s", *cb.RemoteStart, first-1, where)
}

// CheckpointEntry returns the entry that a directory with this log needs in Kafka's checkpoint of
// log start offsets. first is the base offset of the directory's first segment. Without an entry,
// an ordinary log starts there, and Kafka keeps all remote segments of any other.
func (l *Log) CheckpointEntry(first uint64) (offset uint64, needed bool) {
	switch {
	case l.remote == nil || !l.remote.protected:
		hadEntry := l.Start > 0 && l.startHasEntry
		return l.Start, l.Start > first || hadEntry
	case l.remote.hasEntry:
		return l.remote.epochsFrom, true
	}
	return 0, false
}

// KafkaStart returns Kafka's log start offset, below which a broker may delete everything. It is not
// known if the epochs suggest remote segments and the store has no checkpoint that covers them.
func (l *Log) KafkaStart() (offset uint64, known bool) {
	if l.RemoteStart != nil {
		return *l.RemoteStart, l.StartKnown && l.remote.hasEntry
	}
	return l.Start, l.StartKnown && l.remote == nil
}

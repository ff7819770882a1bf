package catalog

import (
	"cmp"
	"slices"
)

// With remote.storage.enable, Kafka copies segments to its own remote storage and deletes them from
// the log directory without moving the log start offset. [Chain.Start] is then only the local log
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
func (sf *startFinder) findRemoteStorage() {
	local := sf.removedBelow
	var entries []uint64
	redundant := false // an entry is not inside its replica's segments, as that of an ordinary log is
	for _, r := range sf.replicas {
		if r.checkpointed != nil && *r.checkpointed <= local { // a higher one is of another lineage
			entries = append(entries, *r.checkpointed)
			if r.state != nil && *r.checkpointed <= r.state.start {
				redundant = true
			}
		}
	}
	sf.hasEntry = slices.Contains(entries, local)
	latest := sf.latestWithEpochs(local)
	if latest == nil || latest.epochs[0].Start >= latest.start || sf.hasEntry {
		return
	}
	start := latest.epochs[0].Start
	switch {
	case len(entries) > 0:
		start = slices.Max(entries)
		sf.remote = &remoteSigns{epochsFrom: start, hasEntry: true, protected: true}
	case sf.clusterHasRemoteStorage():
		sf.remote = &remoteSigns{epochsFrom: min(start, sf.lineage.FirstOffset()), protected: true}
	default:
		sf.remote = &remoteSigns{epochsFrom: start}
	}
	if sf.remote.protected && (!latest.atRemoval || redundant) {
		sf.remoteStart = &start
	}
}

// latestWithEpochs returns the report with leader epochs whose start is closest to the first local
// offset, or nil. It prefers one whose epochs are unlikely to lag, and then the earliest epochs.
func (sf *startFinder) latestWithEpochs(local uint64) *report {
	reports := slices.DeleteFunc(sf.reports(), func(r *report) bool { return len(r.epochs) == 0 || r.start > local })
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
func (sf *startFinder) clusterHasRemoteStorage() bool {
	for _, v := range sf.c.volumes {
		sameCluster := func(r *replica) bool {
			if r.removal != nil {
				return r.removal.inCluster(v.Cluster)
			}
			return r.volume.Cluster == v.Cluster
		}
		if v.hasRemoteStorage && slices.ContainsFunc(sf.replicas, sameCluster) {
			return true
		}
	}
	return false
}

const remoteStorageName = "Kafka's own remote storage (remote.storage.enable), which tierfs does not read"

// reportRemoteStorage reports the remote records that precede the log. backup.history may have
// supplied some or all of them.
func (cb *chainBuilder) reportRemoteStorage() {
	first := min(cb.Start, cb.start.removedBelow)
	from := cb.start.remoteStart
	if from == nil || *from >= first {
		return
	}

	cb.remoteStart = from
	where := "only in " + remoteStorageName
	if cb.historyHint != "" {
		where = "in " + remoteStorageName + cb.historyHint
	}
	cb.add(RemoteStorage, *from, first-1, "offsets %d to %d are %s", *from, first-1, where)
}

package catalog

import (
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// A replica that an operator has removed differs from one that the broker has removed, because the
// cluster still has its topic. A restore brings it back. If the broker starts without it and no
// other replica has the records, the partition's offsets begin again in a new leader epoch.

// addRemovedManually gives the volume the directories back that an operator has removed, unless the
// broker has created or removed the partition since.
func (v *Volume) addRemovedManually() {
	for name, removals := range v.removals {
		last := slices.MaxFunc(removals, func(a, b *removal) int { return a.at.Compare(b.at) })
		if last.manual && last.inCluster(v.Cluster) && !v.Has(name) {
			d := last.directory()
			d.current = true
			v.add(name, d)
		}
	}
}

// brokersStart returns Kafka's log start offset, given the first offset that a volume has. They differ
// while the cluster still serves the first segments that an operator has removed from that volume.
//
// For example, v had [0:0] at the removal, and begins at 48 now:
//
//   - With [0:0], the result is 0. No leader has started since, and the broker keeps the files open.
//   - With [0:48], it is 48. UnifiedLog.maybeIncrementLogStartOffset has trimmed the epochs.
//   - With [0:0 2:60], it is 48, because the broker may have restarted. LogLoader.load then begins at
//     the first segment, and trims no epoch. The result is 0 if another replica has lost no files,
//     because that replica's start follows the leader's.
//
// A restore of a volume gets no such correction, because it does not read the removed segments.
func (set *replicaSet) brokersStart(v *Volume, first uint64, epochs kafka.Epochs) uint64 {
	if !set.removedManually || set.q.volume != nil || set.q.topicID == "" || len(epochs) == 0 {
		return first
	}

	isManual := func(r *removal) bool { return r.manual && r.topicID == set.topicID }
	hasIntactReplica := slices.ContainsFunc(set.replicas, func(r *replica) bool {
		return r.serves() && !slices.ContainsFunc(r.volume.removals[set.q.name], isManual)
	})
	for _, r := range v.removals[set.q.name] {
		sameLeader := r.state.epochs.Last().Epoch == epochs.Last().Epoch
		if isManual(r) && (sameLeader || hasIntactReplica) {
			first = min(first, max(epochs.FirstOffset(), r.entry.logStart))
		}
	}
	return first
}

// undoOverwrite returns to the lineage of [AttachQuery.Point], if the broker has used the point's
// offsets again after an unclean election, a manual removal or another loss on the disk.
//
// For example, the point ends at 6000 in epoch 0. The directory is removed, and the broker creates
// it again with [2:0]. Epoch 2 is then left out, and the lineage is [0:0].
func (lin *lineage) undoOverwrite(point clusterstate.Log) {
	known := point.End > 0 && point.Epoch != kafka.NoEpoch
	if !known || lin.At(uint64(point.End)-1) <= point.Epoch {
		return
	}

	start := lin.originalStart(point.Epoch, uint64(point.End))
	later := func(e kafka.Epoch) bool {
		return e.Epoch > point.Epoch || (e.Epoch == point.Epoch && e.Start < start)
	}
	var parts []kafka.Epochs
	for _, part := range lin.lists {
		parts = append(parts, slices.DeleteFunc(slices.Clone(part), later))
	}

	// A lineage that does not reach back to the point would allow the later records too.
	if earlier := mergeEpochs(parts); earlier.At(uint64(point.End)-1) != kafka.NoEpoch {
		lin.Epochs = earlier
		lin.overwritten = true
	}
}

// originalStart returns the highest offset up to end at which an epoch has followed another, or 0. A
// broker that has lost the start of its last epoch in a crash begins it again at a lower offset.
func (lin *lineage) originalStart(epoch int32, end uint64) (start uint64) {
	for _, part := range lin.lists {
		for i, e := range part {
			if i > 0 && e.Epoch == epoch && e.Start <= end {
				start = max(start, e.Start)
			}
		}
	}
	return start
}

// noteManualRemoval finds the segments in a history that an operator has removed. Unlike retention,
// such a removal does not move the manifest's log start offset.
// After a restart, retention can leave the same shape, so a final manifest must confirm the removal.
func (src *sources) noteManualRemoval(h *historyManifest) {
	if !src.removedManually {
		return
	}
	src.retainedFrom = max(src.retainedFrom, h.LogStart)
	for _, rec := range h.Manifest.Records {
		if rec.Start >= h.LogStart {
			src.removedSegments = append(src.removedSegments, rec.Start)
		}
	}
}

// startBeforeRemoval returns where the log began when an operator removed its files, unless a broker
// has deleted those records since. It returns nil if there was no such removal.
func (src *sources) startBeforeRemoval() *uint64 {
	starts := slices.Concat(src.startsAtRemoval, src.removedSegments)
	if len(starts) == 0 {
		return nil
	}
	return new(max(slices.Min(starts), src.retainedFrom))
}

// ReportManualRemoval adds a finding if the log begins later than when an operator removed its
// files, and neither retention nor DeleteRecords explains that.
func (r *Reader) ReportManualRemoval() {
	start := r.kafka.start
	if start.beforeRemoval == nil || start.hasEntry {
		return
	}
	from := *start.beforeRemoval
	if from >= r.Start {
		return
	}
	r.add(RemovedFiles, from, r.Start-1, "offsets %d to %d are not restored: the log had them when some of its files were removed, "+
		"and a broker has run without them since. Within backup.history, an attach with --at and a time before the removal recovers them (docs/repair.md#removed-files)", from, r.Start-1)
}

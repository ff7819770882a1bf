package catalog

import (
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// mergeEpochs returns the lineage that ends in the highest epoch. Each part comes from one
// replica's lineage; those of diverged replicas drop out because no later epoch builds on theirs.
// For example, [1:0 2:20] and [1:0 3:15] merge to [1:0 3:15].
func mergeEpochs(parts []kafka.Epochs) kafka.Epochs {
	// A replica raises the start of its first entry when it deletes records, so the lowest counts.
	starts := map[int32]uint64{}
	before := map[int32]int32{}
	top := int32(kafka.NoEpoch)
	for _, w := range parts {
		for i, e := range w {
			if start, ok := starts[e.Epoch]; !ok || e.Start < start {
				starts[e.Epoch] = e.Start
			}
			// An epoch without records must not hide the one that another part has before e.
			if i > 0 && w[i-1].Epoch < e.Epoch && w[i-1].Start < e.Start {
				before[e.Epoch] = max(before[e.Epoch], w[i-1].Epoch)
			}
			top = max(top, e.Epoch)
		}
	}
	var h kafka.Epochs
	for epoch := top; epoch != kafka.NoEpoch; {
		h = append(h, kafka.Epoch{Epoch: epoch, Start: starts[epoch]})
		previous, witnessed := before[epoch]
		if !witnessed || starts[previous] >= starts[epoch] {
			previous = kafka.NoEpoch
			for e, start := range starts {
				if e < epoch && start < starts[epoch] {
					previous = max(previous, e)
				}
			}
		}
		epoch = previous
	}
	slices.Reverse(h)
	return h
}

// lineage is the sequence of leader epochs that a log has.
type lineage struct {
	kafka.Epochs
	lists       []kafka.Epochs    // what it was merged from
	overwritten bool              // see [KafkaLog.Overwritten]
	suspects    map[*replica]bool // they are in a conflict, so their log start may be a clone's
}

// decideLineage is the stage that merges all epochs. It reports the replicas between which the epochs
// cannot decide.
func decideLineage(src *sources, inv *inventory) lineage {
	lin := lineage{lists: slices.Concat(src.historyEpochs, inv.epochs.lists), suspects: map[*replica]bool{}}
	for _, one := range src.reports() {
		lin.lists = append(lin.lists, one.epochs)
	}
	lin.Epochs = mergeEpochs(lin.lists)
	lin.undoOverwrite(src.q.point)

	for i, r := range src.replicas {
		for _, other := range src.replicas[:i] {
			if src.reportConflict(r, other, inv.compacted) {
				lin.suspects[r] = r != src.own
				lin.suspects[other] = other != src.own
			}
		}
	}
	if !inv.compacted { // the cleaner can remove all records of an epoch
		src.reportFalseEpoch(lin.Epochs)
	}
	return lin
}

// reportFalseEpoch reports a lineage that ends in the epoch of a stray or removed directory, and lacks that
// of the replica which the same broker has created since. Epochs only rise, so the higher one is false.
// No checksum covers the epoch of a batch, and log recovery adopts a damaged one.
//
// A follower that is catching up has a lower epoch too, but one of the lineage.
func (set *replicaSet) reportFalseEpoch(epochs kafka.Epochs) {
	top := epochs.Last().Epoch
	for _, r := range set.replicas {
		last := r.lastEpoch()
		onLineage := slices.ContainsFunc(epochs, func(e kafka.Epoch) bool { return e.Epoch == last.Epoch })
		afterPoint := set.q.point.End > 0 && last.Epoch > set.q.point.Epoch // --at wants none of its records
		if !r.serves() || last.Epoch == kafka.NoEpoch || onLineage || afterPoint {
			continue
		}

		outranks := func(other *replica) bool {
			return other.volume == r.volume && !other.serves() && other.lastEpoch().Epoch == top
		}
		if slices.ContainsFunc(set.replicas, outranks) {
			set.add(Conflict, last.Start, Unbounded, "volume %s has continued at offset %d in leader epoch %d, "+
				"but its stray or removed directory of the partition has the epoch %d, which may be damaged", r.volume.Name, last.Start, last.Epoch, top)
		}
	}
}

// lastEpoch returns the last entry of the replica's latest report, or one with [kafka.NoEpoch].
func (r *replica) lastEpoch() kafka.Epoch {
	if newest := r.newest(); newest != nil {
		return newest.epochs.Last()
	}
	return kafka.Epoch{Epoch: kafka.NoEpoch}
}

// newest returns the replica's latest report, or nil.
func (r *replica) newest() *report {
	reports := r.reports
	if r.indexed != nil {
		reports = append(slices.Clone(reports), r.indexed)
	}
	if len(reports) == 0 {
		return nil
	}
	return slices.MaxFunc(reports, func(a, b *report) int { return a.at.compare(b.at) })
}

// reportConflict reports two replicas that cannot both be of one cluster. One of them is a clone that the
// store does not mark as one, and its higher epochs must not win.
func (set *replicaSet) reportConflict(a, b *replica, compacted bool) (found bool) {
	x, y := a.newest(), b.newest()
	if x == nil || y == nil || !a.serves() || !b.serves() {
		return false
	}
	if x.epochs.Last().Epoch > y.epochs.Last().Epoch {
		a, b, x, y = b, a, y, x
	}
	lower, higher := x.epochs, y.epochs
	// Kafka has not copied the log of a copied disk, so the cleaner explains no difference there.
	mayBeCopy := compacted && !a.volume.sameLogDir(b.volume)
	from := divergence(lower, higher, mayBeCopy)
	parted := from != Unbounded
	if !parted {
		from = 0
	}
	conflict := func(why string) {
		found = true
		set.add(Conflict, from, Unbounded, "volumes %s and %s may have different records from offset %d on: %s. If one of them is a clone or a copied disk, unmount it and remove it with `tierfs gc --from STORE VOLUME`",
			min(a.volume.Name, b.volume.Name), max(a.volume.Name, b.volume.Name), from, why)
	}
	twins := a.volume.sameNode(b.volume) && !a.future && !b.future
	moved := !a.volume.sameLogDir(b.volume) && lower.Last() == higher.Last()
	replaced := a.volume.succeeds(b.volume) || b.volume.succeeds(a.volume)
	hasDivergedRecords := parted && a.manifest != nil && a.manifest.Next > from
	lowerIsNewer := x.at.compare(y.at) > 0 && a.volume.Seen.After(b.volume.Seen)
	beginsElsewhere := func(e kafka.Epoch) bool { return e.Epoch == lower.Last().Epoch && e.Start != lower.Last().Start }
	switch {
	case twins && a.volume.Running && b.volume.Running && !moved && !replaced:
		conflict("both are running as node " + a.volume.Node)
	case twins && hasDivergedRecords && lowerIsNewer:
		conflict("node " + a.volume.Node + " continued an older leader epoch after it had seen a newer one")
	case !mayBeCopy && len(lower) > 1 && slices.ContainsFunc(higher[1:], beginsElsewhere):
		conflict(fmt.Sprintf("leader epoch %d begins at different offsets", lower.Last().Epoch))
	}
	return found
}

// succeeds reports whether v is a separately formatted disk that was mounted after the last write of
// old. If one broker has a partition on both, v has replaced old, whose mount has died with a recent
// heartbeat. A copy of a disk has the same directory id, and a running mount soon writes again.
func (v *Volume) succeeds(old *Volume) bool {
	formatted := v.logDir != "" && old.logDir != "" && v.logDir != old.logDir
	return formatted && v.claimed.After(old.claimed) && !old.Seen.After(v.claimed)
}

func whyUnlinked(e kafka.Epoch) string {
	return fmt.Sprintf("the store does not show whether leader epoch %d began at offset %d or earlier", e.Epoch, e.Start)
}

// unlinkedEpoch returns the lineage's last epoch that may have begun earlier than it seems, or zero.
//
// For example, w has uploaded 0-19 with [0:0], and v has uploaded 20-29 with [1:20]. The lineage is
// [0:0 1:20], but no replica has recorded these two entries together, so the result is 1:20. v may
// have won an unclean election at 12 and then deleted its records below 20, in which case w's 12-19
// are truncated records. A manifest with [0:0 1:20] rules that out, and the result is then zero.
func (lin *lineage) unlinkedEpoch() kafka.Epoch {
	for i, e := range slices.Backward(lin.Epochs) {
		if i > 0 && !lin.isLinked(e) {
			return e
		}
	}
	return kafka.Epoch{}
}

// isLinked reports whether a replica has recorded an epoch together with the previous one. In a log
// that retention has emptied, epochs without records may be in between: [0:20 1:20] and [1:20 2:20]
// link 2:20 to the epoch 0. They must lead to the lineage's previous epoch, because [mergeEpochs] has
// only guessed that one.
func (lin *lineage) isLinked(e kafka.Epoch) bool {
	visited := map[kafka.Epoch]bool{e: true}
	for open := []kafka.Epoch{e}; len(open) > 0; open = open[1:] {
		for _, part := range lin.lists {
			i := slices.Index(part, open[0])
			if i <= 0 {
				continue
			}

			previous := part[i-1]
			empty := previous.Start == e.Start
			direct := open[0] == e && !empty
			if direct || previous.Epoch == lin.At(e.Start-1) {
				return true
			}
			if empty && !visited[previous] {
				visited[previous] = true
				open = append(open, previous)
			}
		}
	}
	return false
}

package catalog

import (
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/format/tail"
)

// decideStart sets the log start offset: the highest that a replica recorded on the history.
func (inv *inventory) decideStart() {
	known, exact := inv.q.Start != nil, inv.q.Start != nil
	if known {
		inv.Start = *inv.q.Start
	}
	for _, r := range inv.replicas {
		if r.suspect {
			continue
		}
		for i, one := range r.reports {
			known = inv.raiseStart(one.start, one.epochs) || known
			if i == 0 && r.listed { // the checkpoints are of this directory
				raised := inv.raiseStart(max(one.start, r.logStart), one.epochs)
				known = known || raised
				exact = exact || raised && !r.stray
				if r.watermark > 0 && inv.lineage.MayHave(one.epochs.At(r.watermark-1), r.watermark-1) {
					inv.Watermark = max(inv.Watermark, r.watermark)
				}
			}
		}
	}
	if inv.raiseStartFromTails() {
		known, exact = true, true
	}
	inv.StartKnown = known
	if !known && len(inv.segments) > 0 {
		inv.Start = inv.firstStoredOffset()
	}
	for _, one := range inv.removed { // a lower bound, because the replica may have moved long ago
		inv.raiseStart(one.start, one.epochs)
	}
	inv.RemovedBelow = inv.Start
	if inv.q.KeepStart {
		inv.Start = *inv.q.Start
	}
	inv.reportUnknownStart(exact)
	if inv.unconfirmedEnd > inv.Start && !inv.q.IncludeRemoved {
		inv.add(UnknownStart, inv.Start, inv.unconfirmedEnd-1, "offsets %d to %d may have been deleted: no replica has them, and only an attached topic keeps them in the store", inv.Start, inv.unconfirmedEnd-1)
	}
}

// firstStoredOffset returns the lowest base offset of a segment on the history, or 0 if there is none.
func (inv *inventory) firstStoredOffset() uint64 {
	first := uint64(Unbounded)
	for _, s := range inv.segments {
		if inv.lineage.MayHave(s.epoch, s.End) {
			first = min(first, s.Start)
		}
	}
	if first == Unbounded {
		return 0
	}
	return first
}

// reportUnknownStart adds a finding if the broker's log start offset may differ from the decided one.
// exact is set if the query, a checkpoint or a tail index has confirmed that offset.
func (inv *inventory) reportUnknownStart(exact bool) {
	unlisted := inv.unlistedVolume()
	hinted := inv.hintedStart()
	doubtful := inv.doubtfulStart()
	switch {
	case len(inv.segments) == 0 && (len(inv.tails) == 0 || doubtful <= inv.Start):
		return
	case !inv.StartKnown:
		inv.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the broker's log start offset. "+
			"Compare with `kafka-get-offsets.sh --bootstrap-server HOST:PORT --time earliest`: if that offset is lower, remove "+
			"the directory through the mount before the broker starts, so that Kafka copies the partition", inv.Start)
	case inv.q.IncludeRemoved: // deleted records are wanted; see reportUnlinked
	case !exact:
		inv.add(UnknownStart, inv.Start, Unbounded, "the log begins at offset %d; no volume manifest records whether later records had been deleted with DeleteRecords", inv.Start)
	case unlisted != nil:
		inv.add(UnknownStart, inv.Start, Unbounded, "the log begins at offset %d, but volume %s no longer has any of its segments in the store: the records may have been deleted", inv.Start, unlisted.Name)
	case doubtful > max(inv.Start, hinted):
		inv.add(UnknownStart, inv.Start, doubtful-1, "offsets %d to %d may have been deleted: a replica's log begins after them, "+
			"but its leader epochs do not show whether it had these records or others", inv.Start, doubtful-1)
	case hinted > inv.Start:
		inv.add(UnknownStart, inv.Start, hinted-1, "offsets %d to %d may have been deleted: a broker's leader epochs "+
			"begin after them, but no volume manifest has such a log start offset", inv.Start, hinted-1)
	}
	if unlinked := inv.unlinkedEpoch(); unlinked.Start > inv.Start && !inv.q.IncludeRemoved {
		inv.add(UnknownStart, inv.Start, unlinked.Start-1, "offsets %d to %d may have been deleted, and after an unclean election some may be truncated records: %s",
			inv.Start, unlinked.Start-1, whyUnlinked(unlinked))
	}
}

func whyUnlinked(e tail.Epoch) string {
	return fmt.Sprintf("the store does not show whether leader epoch %d began at offset %d or earlier", e.Epoch, e.Start)
}

// unlinkedEpoch returns the history's last epoch that follows another one although no replica has
// recorded the two in a row, or zero. Such an epoch may have begun earlier, because Kafka trims the
// epochs at the log start offset.
func (inv *inventory) unlinkedEpoch() tail.Epoch {
	for i, e := range slices.Backward(inv.lineage) {
		if i > 0 && !inv.isLinked(e) {
			return e
		}
	}
	return tail.Epoch{}
}

// isLinked reports whether a replica has recorded an epoch together with the previous one.
func (set *replicaSet) isLinked(e tail.Epoch) bool {
	return slices.ContainsFunc(set.lineageParts, func(part tail.Epochs) bool { return slices.Index(part, e) > 0 })
}

// hintedStart returns the highest offset at which the epochs of an upload or of a partition manifest
// begin, unless the volume's own manifest has those epochs too. Kafka advances that offset with the
// log start, while the volume manifest, which has the checkpoint, may be older, lost or in the old
// format. The offset is only a hint, because deleting the epoch file has the same effect.
func (inv *inventory) hintedStart() (start uint64) {
	for _, epochs := range inv.hints() {
		if inv.startsOnLineage(epochs.FirstOffset(), epochs) {
			start = max(start, epochs.FirstOffset())
		}
	}
	return start
}

// hints returns the epochs that hintedStart considers. None of them is empty.
func (inv *inventory) hints() (all []tail.Epochs) {
	for _, s := range inv.segments {
		if s.trimmedEpochs != nil {
			all = append(all, s.trimmedEpochs)
		}
	}
	for _, r := range inv.replicas {
		if r.manifest == nil || r.suspect {
			continue
		}
		epochs := epochsIn(r.manifest.Files)
		if len(epochs) > 0 && (r.state == nil || r.state.epochs.FirstOffset() < epochs.FirstOffset()) {
			all = append(all, epochs)
		}
	}
	return all
}

// unlistedVolume returns a volume whose manifest, in the old format, lists the partition without an
// upload and is newer than all replicas' manifests. Such a volume does not record where its log
// begins.
func (inv *inventory) unlistedVolume() *Volume {
	for _, v := range inv.c.volumes {
		newer := func(r *replica) bool { return r.at.compare(v.manifestStamp) >= 0 }
		if v.checkpointOnly[inv.Name] && inv.mayUse(v) && !slices.ContainsFunc(inv.replicas, newer) {
			return v
		}
	}
	return nil
}

// raiseStart raises the log start to a replica's, and reports whether that was on the history.
func (inv *inventory) raiseStart(start uint64, epochs tail.Epochs) bool {
	if !inv.startsOnLineage(start, epochs) {
		return false
	}
	inv.Start = max(inv.Start, start)
	return true
}

// startsOnLineage reports whether the records that a replica has deleted may be those of the history.
func (inv *inventory) startsOnLineage(start uint64, epochs tail.Epochs) bool {
	if start == 0 {
		return true
	}
	if len(epochs) == 0 {
		return !inv.rewoundBelow(start)
	}
	if before := epochs.At(start - 1); before != tail.NoEpoch {
		return inv.lineage.MayHave(before, start-1)
	}
	// The replica has dropped the entry of the last deleted record, and kept only the next.
	next := epochs[0]
	return inv.lineage.MayHave(next.Epoch, start-1) || inv.lineage.MayHave(next.Epoch, max(start, next.Start)) || inv.mayEndAt(next.Epoch, start)
}

// mayEndAt reports whether an epoch that the history lacks may have ended at an offset. A replica
// that has deleted all records of its last epoch no longer shows where that epoch began, so the
// history omits it, unless a part of a history says which epoch came before the next one.
// Such a part also omits an epoch without records, so it does not count if the history's own epochs
// are trimmed there.
func (inv *inventory) mayEndAt(epoch int32, offset uint64) bool {
	following := inv.lineage.At(offset)
	if !inv.lineage.OmitsAt(epoch, offset) {
		return false
	}
	omits := func(w tail.Epochs) bool {
		i := slices.IndexFunc(w, func(e tail.Epoch) bool { return e.Epoch == following })
		return i > 0 && w[i-1].Epoch != epoch
	}
	trimmed := func(h tail.Epochs) bool {
		return h.FirstOffset() >= offset && inv.lineage.At(h.FirstOffset()) == h[0].Epoch
	}
	return !slices.ContainsFunc(inv.lineageParts, omits) || slices.ContainsFunc(inv.hints(), trimmed)
}

// reports returns all that the manifests and the tail indexes say about the replicas' logs.
func (set *replicaSet) reports() []*report {
	all := slices.Clone(set.removed)
	for _, r := range set.replicas {
		all = append(all, r.reports...)
		if r.state != nil && r.logStart > r.state.start {
			all = append(all, &report{at: r.state.at, start: r.logStart, epochs: r.state.epochs})
		}
	}
	for _, t := range set.tails {
		all = append(all, &report{at: t.view.at, start: t.Start, epochs: t.epochs})
	}
	return all
}

// rewoundBelow reports whether the history may have been written below the start of an empty replica,
// after an unclean election. Such a replica has no leader epochs, so only the order of the reports
// and the uploads can tell: the epoch before its start first appears later, and with records below
// that start.
func (inv *inventory) rewoundBelow(start uint64) (rewound bool) {
	reports := inv.reports()
	var since time.Time
	for _, one := range reports {
		if len(one.epochs) == 0 && one.start == start && (since.IsZero() || one.since().Before(since)) {
			since = one.since()
		}
	}
	epoch := inv.lineage.At(start - 1)
	if since.IsZero() || epoch == tail.NoEpoch {
		return false
	}
	for _, one := range reports {
		epochs := one.epochs
		if epochs.Last().Epoch < epoch {
			continue
		}
		if !one.at.written.After(since) {
			return false
		}
		rewound = rewound || epochs.At(start-1) == epoch
	}
	for _, s := range inv.segments { // no report may have the epoch yet
		if s.epoch == epoch && s.End < start && len(s.Copies) > 0 {
			rewound = rewound || timeOf(s.last).After(since) && s.Copies[0].stored.After(since)
		}
	}
	return rewound
}

// doubtfulStart returns the highest start of a replica that is not known to be on the history, nor
// known to be off it. It returns 0 if there is none.
func (inv *inventory) doubtfulStart() (start uint64) {
	for _, one := range inv.reports() {
		if one.start <= start || inv.startsOnLineage(one.start, one.epochs) {
			continue
		}
		if len(one.epochs) == 0 || one.epochs[0].Start >= one.start && inv.lineage.OmitsAt(one.epochs[0].Epoch, one.start) {
			start = one.start
		}
	}
	return start
}

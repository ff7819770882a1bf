package catalog

import (
	"fmt"
	"slices"
	"time"
)

// decideStart sets the log start offset: the highest that a replica recorded on the history.
func (tl *timeline) decideStart() {
	known, exact := tl.q.Start != nil, tl.q.Start != nil
	if known {
		tl.Start = *tl.q.Start
	}
	for _, r := range tl.replicas {
		if r.suspect {
			continue
		}
		for i, one := range r.reports {
			known = tl.raiseStart(one.start, one.epochs) || known
			if i == 0 && r.listed { // the checkpoints are of this directory
				raised := tl.raiseStart(max(one.start, r.logStart), one.epochs)
				known = known || raised
				exact = exact || raised && !r.stray
				if r.watermark > 0 && tl.history.has(history(one.epochs).at(r.watermark-1), r.watermark-1) {
					tl.Watermark = max(tl.Watermark, r.watermark)
				}
			}
		}
	}
	if tl.raiseStartFromTails() {
		known, exact = true, true
	}
	tl.StartKnown = known
	if !known && len(tl.segments) > 0 {
		tl.Start = tl.firstStoredOffset()
	}
	for _, one := range tl.removed { // a lower bound, because the replica may have moved long ago
		tl.raiseStart(one.start, one.epochs)
	}
	tl.RemovedBelow = tl.Start
	if tl.q.KeepStart {
		tl.Start = *tl.q.Start
	}
	tl.reportUnknownStart(exact)
	if tl.unconfirmedEnd > tl.Start && !tl.q.IncludeRemoved {
		tl.add(UnknownStart, tl.Start, tl.unconfirmedEnd-1, "offsets %d to %d may have been deleted: no replica has them, and only an attached topic keeps them in the store", tl.Start, tl.unconfirmedEnd-1)
	}
}

// firstStoredOffset returns the lowest base offset of a segment on the history, or 0 if there is none.
func (tl *timeline) firstStoredOffset() uint64 {
	first := uint64(Unbounded)
	for _, s := range tl.segments {
		if tl.history.has(s.epoch, s.End) {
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
func (tl *timeline) reportUnknownStart(exact bool) {
	unlisted := tl.unlisted()
	hinted := tl.hintedStart()
	doubtful := tl.doubtfulStart()
	switch {
	case len(tl.segments) == 0 && (len(tl.tails) == 0 || doubtful <= tl.Start):
		return
	case !tl.StartKnown:
		tl.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the broker's log start offset. "+
			"Compare with `kafka-get-offsets.sh --bootstrap-server HOST:PORT --time earliest`: if that offset is lower, remove "+
			"the directory through the mount before the broker starts, so that Kafka copies the partition", tl.Start)
	case tl.q.IncludeRemoved: // deleted records are wanted; see reportUnlinked
	case !exact:
		tl.add(UnknownStart, tl.Start, Unbounded, "the log begins at offset %d; no volume manifest records whether later records had been deleted with DeleteRecords", tl.Start)
	case unlisted != nil:
		tl.add(UnknownStart, tl.Start, Unbounded, "the log begins at offset %d, but volume %s no longer has any of its segments in the store: the records may have been deleted", tl.Start, unlisted.Name)
	case doubtful > max(tl.Start, hinted):
		tl.add(UnknownStart, tl.Start, doubtful-1, "offsets %d to %d may have been deleted: a replica's log begins after them, "+
			"but its leader epochs do not show whether it had these records or others", tl.Start, doubtful-1)
	case hinted > tl.Start:
		tl.add(UnknownStart, tl.Start, hinted-1, "offsets %d to %d may have been deleted: a broker's leader epochs "+
			"begin after them, but no volume manifest has such a log start offset", tl.Start, hinted-1)
	}
	if unlinked := tl.unlinkedEpoch(); unlinked.Start > tl.Start && !tl.q.IncludeRemoved {
		tl.add(UnknownStart, tl.Start, unlinked.Start-1, "offsets %d to %d may have been deleted, and after an unclean election some may be truncated records: %s",
			tl.Start, unlinked.Start-1, whyUnlinked(unlinked))
	}
}

func whyUnlinked(e Epoch) string {
	return fmt.Sprintf("the store does not show whether leader epoch %d began at offset %d or earlier", e.Epoch, e.Start)
}

// unlinkedEpoch returns the history's last epoch that follows another one although no replica has
// recorded the two in a row, or zero. Such an epoch may have begun earlier, because Kafka trims the
// epochs at the log start offset.
func (tl *timeline) unlinkedEpoch() Epoch {
	for i, e := range slices.Backward(tl.history) {
		if i > 0 && !tl.isLinked(e) {
			return e
		}
	}
	return Epoch{}
}

// isLinked reports whether a replica has recorded an epoch together with the previous one.
func (set *replicaSet) isLinked(e Epoch) bool {
	return slices.ContainsFunc(set.historyParts, func(part []Epoch) bool { return slices.Index(part, e) > 0 })
}

// hintedStart returns the highest offset at which the epochs of an upload or of a partition manifest
// begin, unless the volume's own manifest has those epochs too. Kafka advances that offset with the
// log start, while the volume manifest, which has the checkpoint, may be older, lost or in the old
// format. The offset is only a hint, because deleting the epoch file has the same effect.
func (tl *timeline) hintedStart() (start uint64) {
	for _, epochs := range tl.hints() {
		if tl.startsOnHistory(epochs.first(), epochs) {
			start = max(start, epochs.first())
		}
	}
	return start
}

// hints returns the epochs that hintedStart considers. None of them is empty.
func (tl *timeline) hints() (all []history) {
	for _, s := range tl.segments {
		if s.trimmedEpochs != nil {
			all = append(all, s.trimmedEpochs)
		}
	}
	for _, r := range tl.replicas {
		if r.manifest == nil || r.suspect {
			continue
		}
		epochs := history(epochsIn(r.manifest.Files))
		if len(epochs) > 0 && (r.state == nil || history(r.state.epochs).first() < epochs.first()) {
			all = append(all, epochs)
		}
	}
	return all
}

// unlisted returns a volume whose manifest, in the old format, lists the partition without an
// upload and is newer than all replicas' manifests. Such a volume does not record where its log
// begins.
func (tl *timeline) unlisted() *Volume {
	for _, v := range tl.c.volumes {
		newer := func(r *replica) bool { return r.at.compare(v.manifestStamp) >= 0 }
		if v.checkpointOnly[tl.Name] && tl.mayUse(v) && !slices.ContainsFunc(tl.replicas, newer) {
			return v
		}
	}
	return nil
}

// raiseStart raises the log start to a replica's, and reports whether that was on the history.
func (tl *timeline) raiseStart(start uint64, epochs history) bool {
	if !tl.startsOnHistory(start, epochs) {
		return false
	}
	tl.Start = max(tl.Start, start)
	return true
}

// startsOnHistory reports whether the records that a replica has deleted may be those of the history.
func (tl *timeline) startsOnHistory(start uint64, epochs history) bool {
	if start == 0 {
		return true
	}
	if len(epochs) == 0 {
		return !tl.rewoundBelow(start)
	}
	if before := epochs.at(start - 1); before != unknownEpoch {
		return tl.history.has(before, start-1)
	}
	// The replica has dropped the entry of the last deleted record, and kept only the next.
	next := epochs[0]
	return tl.history.has(next.Epoch, start-1) || tl.history.has(next.Epoch, max(start, next.Start)) || tl.mayEndAt(next.Epoch, start)
}

// mayEndAt reports whether an epoch that the history lacks may have ended at an offset. A replica
// that has deleted all records of its last epoch no longer shows where that epoch began, so the
// history omits it, unless a part of a history says which epoch came before the next one.
// Such a part also omits an epoch without records, so it does not count if the history's own epochs
// are trimmed there.
func (tl *timeline) mayEndAt(epoch int32, offset uint64) bool {
	following := tl.history.at(offset)
	if !tl.history.omitsAt(epoch, offset) {
		return false
	}
	omits := func(w []Epoch) bool {
		i := slices.IndexFunc(w, func(e Epoch) bool { return e.Epoch == following })
		return i > 0 && w[i-1].Epoch != epoch
	}
	trimmed := func(h history) bool { return h.first() >= offset && tl.history.at(h.first()) == h[0].Epoch }
	return !slices.ContainsFunc(tl.historyParts, omits) || slices.ContainsFunc(tl.hints(), trimmed)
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
func (tl *timeline) rewoundBelow(start uint64) (rewound bool) {
	reports := tl.reports()
	var since time.Time
	for _, one := range reports {
		if len(one.epochs) == 0 && one.start == start && (since.IsZero() || one.since().Before(since)) {
			since = one.since()
		}
	}
	epoch := tl.history.at(start - 1)
	if since.IsZero() || epoch == unknownEpoch {
		return false
	}
	for _, one := range reports {
		epochs := history(one.epochs)
		if epochs.last().Epoch < epoch {
			continue
		}
		if !one.at.written.After(since) {
			return false
		}
		rewound = rewound || epochs.at(start-1) == epoch
	}
	for _, s := range tl.segments { // no report may have the epoch yet
		if s.epoch == epoch && s.End < start && len(s.Copies) > 0 {
			rewound = rewound || timeOf(s.last).After(since) && s.Copies[0].stored.After(since)
		}
	}
	return rewound
}

// doubtfulStart returns the highest start of a replica that is not known to be on the history, nor
// known to be off it. It returns 0 if there is none.
func (tl *timeline) doubtfulStart() (start uint64) {
	for _, one := range tl.reports() {
		if one.start <= start || tl.startsOnHistory(one.start, one.epochs) {
			continue
		}
		if len(one.epochs) == 0 || one.epochs[0].Start >= one.start && tl.history.omitsAt(one.epochs[0].Epoch, one.start) {
			start = one.start
		}
	}
	return start
}

package catalog

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

// When Kafka raises the log start offset, it trims the leader epochs there. With entries written as
// epoch:offset, a log start offset of 20 turns [0:0 1:12] into [1:20]. The inferences in this file
// deal with that loss of information. In their examples, v and w are replicas.

// logStart is where a log starts.
type logStart struct {
	offset    uint64
	known     bool      // see [Log.StartKnown]
	date      time.Time // the earliest time at which the log is known to have had this start, or zero
	watermark uint64    // see [Log.Watermark]

	// The following fields are set only for Kafka.
	removedBelow uint64  // see [KafkaLog.RemovedBelow]
	remoteStart  *uint64 // the first offset in Kafka's own remote storage, or nil
	startEvidence
}

// startEvidence is what the replicas have recorded about the start of a Kafka log.
type startEvidence struct {
	hasEntry       bool         // a replica's checkpoint of log start offsets has Kafka's log start offset
	remote         *remoteSigns // nil for an ordinary log
	beforeRemoval  *uint64      // see [sources.startBeforeRemoval]
	replicaReports [][]*report  // of each current replica
}

// startFinder computes the start of a Kafka log.
type startFinder struct {
	*sources
	*inventory
	lineage lineage

	logStart
}

// decideStart is the stage that decides where a Kafka log starts.
func decideStart(src *sources, inv *inventory, lin lineage) logStart {
	sf := &startFinder{sources: src, inventory: inv, lineage: lin}
	sf.findOffset()
	sf.findRemoteStorage()
	sf.dateStart()
	sf.beforeRemoval = src.startBeforeRemoval()
	return sf.logStart
}

// findOffset sets the log start offset: the highest that a replica recorded on the lineage.
func (sf *startFinder) findOffset() {
	known, exact := sf.q.start != nil, sf.q.start != nil
	if known {
		sf.offset = *sf.q.start
	}
	for _, r := range sf.replicas {
		if sf.lineage.suspects[r] {
			continue
		}
		for i, one := range r.reports {
			start := sf.brokersStart(r.volume, one.start, one.epochs)
			known = sf.raiseStart(start, one.epochs) || known
			if i == 0 && r.listed { // the checkpoints are of this directory
				raised := sf.raiseStart(max(start, r.logStart), one.epochs)
				known = known || raised
				if raised && !r.stray {
					exact = true
				}
				if r.watermark > 0 && sf.lineage.MayHave(one.epochs.At(r.watermark-1), r.watermark-1) {
					sf.watermark = max(sf.watermark, r.watermark)
				}
			}
		}
	}
	if sf.raiseStartFromTails() {
		known, exact = true, true
	}
	sf.known = known
	if !known && len(sf.segments) > 0 {
		sf.offset = sf.firstStoredOffset()
	}
	for _, one := range slices.Concat(sf.removed, sf.atRemovals) { // a lower bound, because the replica may have moved long ago
		sf.raiseStart(one.start, one.epochs)
	}
	sf.removedBelow = sf.offset
	if sf.q.keepStart {
		sf.offset = *sf.q.start
	}
	sf.reportUnknownStart(exact)
	if sf.unconfirmedEnd > sf.offset && !sf.q.includeRemoved {
		sf.add(UnknownStart, sf.offset, sf.unconfirmedEnd-1, "offsets %d to %d may have been deleted: no replica has them, and only an attached topic keeps them in the store", sf.offset, sf.unconfirmedEnd-1)
	}
}

// firstStoredOffset returns the lowest base offset of a segment on the lineage, or 0 if there is none.
func (sf *startFinder) firstStoredOffset() uint64 {
	first := uint64(Unbounded)
	for _, s := range sf.segments {
		if sf.lineage.MayHave(s.epoch, s.End) {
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
func (sf *startFinder) reportUnknownStart(exact bool) {
	unlisted := sf.unlistedVolume()
	hinted := sf.hintedStart()
	doubtful := sf.doubtfulStart()
	switch {
	case len(sf.segments) == 0 && (len(sf.tails) == 0 || doubtful <= sf.offset):
		return
	case !sf.known:
		sf.add(UnknownStart, 0, Unbounded, "the log begins at offset %d, and no manifest records the broker's log start offset. "+
			"Compare with `kafka-get-offsets.sh --bootstrap-server HOST:PORT --time earliest`: if that offset is lower, remove "+
			"the directory through the mount before the broker starts, so that Kafka copies the partition", sf.offset)
	case sf.q.includeRemoved: // deleted records are wanted; see reportUnlinked
	case !exact:
		sf.add(UnknownStart, sf.offset, Unbounded, "the log begins at offset %d; no volume manifest records whether later records had been deleted with DeleteRecords", sf.offset)
	case unlisted != nil:
		sf.add(UnknownStart, sf.offset, Unbounded, "the log begins at offset %d, but volume %s no longer has any of its segments in the store: the records may have been deleted", sf.offset, unlisted.Name)
	case doubtful > max(sf.offset, hinted):
		sf.add(UnknownStart, sf.offset, doubtful-1, "offsets %d to %d may have been deleted: a replica's log begins after them, "+
			"but its leader epochs do not show whether it had these records or others", sf.offset, doubtful-1)
	case hinted > sf.offset:
		sf.add(UnknownStart, sf.offset, hinted-1, "offsets %d to %d may have been deleted: a broker's leader epochs "+
			"begin after them, but no volume manifest has such a log start offset", sf.offset, hinted-1)
	}
	if unlinked := sf.lineage.unlinkedEpoch(); unlinked.Start > sf.offset && !sf.q.includeRemoved {
		sf.add(UnknownStart, sf.offset, unlinked.Start-1, "offsets %d to %d may have been deleted, and after an unclean election some may be truncated records: %s",
			sf.offset, unlinked.Start-1, whyUnlinked(unlinked))
	}
}

// hintedStart returns the highest log start offset that only trimmed leader epochs suggest, or 0.
//
// For example, v has 0-19, and its volume manifest has the log start offset 0 and [0:0]. After
// DeleteRecords up to 6, v stores a partition manifest or an upload with [0:6], and fails before its
// next volume manifest. The result is 6. Deleting the epoch file can also lead to [0:6], so the log
// keeps 0-5, with a finding. If the volume manifest has [0:6] too, its log start offset is up to
// date, and the partition manifest is no hint. Neither is [0:6] if a log cleaner has removed 0-5.
func (sf *startFinder) hintedStart() (start uint64) {
	for _, epochs := range sf.hints() {
		if sf.startsOnLineage(epochs.FirstOffset(), epochs) {
			start = max(start, epochs.FirstOffset())
		}
	}
	if start <= sf.firstSurvivor() {
		return 0
	}
	return start
}

// hints returns the epochs that hintedStart considers. None of them is empty.
func (sf *startFinder) hints() (all []kafka.Epochs) {
	for _, s := range sf.segments {
		if s.trimmedEpochs != nil {
			all = append(all, s.trimmedEpochs)
		}
	}
	for _, r := range sf.replicas {
		if epochs := r.hint(); epochs != nil && !sf.lineage.suspects[r] {
			all = append(all, epochs)
		}
	}
	return all
}

// hint returns the epochs of the replica's manifest, unless its volume manifest is as recent.
func (r *replica) hint() kafka.Epochs {
	if r.manifest == nil {
		return nil
	}
	epochs := epochsIn(r.manifest.Files)
	if r.state != nil && r.state.epochs.FirstOffset() >= epochs.FirstOffset() {
		return nil
	}
	return epochs
}

// unlistedVolume returns a volume whose manifest, in the old format, lists the partition without an
// upload and is newer than all replicas' manifests. Such a volume does not record where its log
// begins.
func (sf *startFinder) unlistedVolume() *Volume {
	for _, v := range sf.c.volumes {
		newer := func(r *replica) bool { return r.at.compare(v.manifestStamp) >= 0 }
		if v.checkpointOnly[sf.q.name] && sf.mayUse(v) && !slices.ContainsFunc(sf.replicas, newer) {
			return v
		}
	}
	return nil
}

// raiseStart raises the log start to a replica's, and reports whether that was on the lineage.
func (sf *startFinder) raiseStart(start uint64, epochs kafka.Epochs) bool {
	if !sf.startsOnLineage(start, epochs) {
		return false
	}
	sf.offset = max(sf.offset, start)
	return true
}

// startsOnLineage reports whether the records that a replica has deleted may be those of the lineage.
func (sf *startFinder) startsOnLineage(start uint64, epochs kafka.Epochs) bool {
	if start == 0 {
		return true
	}
	if len(epochs) == 0 {
		return !sf.rewoundBelow(start)
	}
	if before := epochs.At(start - 1); before != kafka.NoEpoch {
		return sf.lineage.MayHave(before, start-1)
	}
	// The replica has dropped the entry of the last deleted record, and kept only the next.
	next := epochs[0]
	return sf.lineage.MayHave(next.Epoch, start-1) ||
		sf.lineage.MayHave(next.Epoch, max(start, next.Start)) ||
		sf.mayEndAt(next.Epoch, start)
}

// mayEndAt reports whether an epoch that the lineage lacks may have ended at an offset.
//
// For example, w has deleted all its records in epoch 1, and has the log start offset 15 and [1:15].
// v continues at 15 in epoch 2, so the lineage is [0:0 2:15]. The result of mayEndAt(1, 15), and so
// whether the log starts at 15, depends on what the store has:
//
//   - Only [0:0] and [2:15], separately: true. Epoch 1 may have had 10-14, for instance.
//   - [0:0 2:15] in one list: false. v has no record of epoch 1, so w may have diverged.
//   - That list, and the hint [2:15] (see hintedStart): true. v has trimmed its epochs at 15 too,
//     and epoch 1 may have had no records.
func (sf *startFinder) mayEndAt(epoch int32, offset uint64) bool {
	following := sf.lineage.At(offset)
	if !sf.lineage.OmitsAt(epoch, offset) {
		return false
	}
	omits := func(w kafka.Epochs) bool {
		i := slices.IndexFunc(w, func(e kafka.Epoch) bool { return e.Epoch == following })
		return i > 0 && w[i-1].Epoch != epoch
	}
	trimmed := func(h kafka.Epochs) bool {
		return h.FirstOffset() >= offset && sf.lineage.At(h.FirstOffset()) == h[0].Epoch
	}
	return !slices.ContainsFunc(sf.lineage.lists, omits) || slices.ContainsFunc(sf.hints(), trimmed)
}

// rewoundBelow reports whether an unclean election may have led to new records below the start of an
// empty replica. Such a replica has no leader epochs, so only times can tell.
//
// For example, w has been empty with the log start offset 20 since 10:00. v has [0:0 1:12], so
// offset 19 is in epoch 1.
//
//   - If epoch 1 is first reported at 10:05, the result is true: v may have been elected with only
//     0-11, and have written 12-19 after w's deletion. An upload of 12-19 that was written and stored
//     after 10:00 counts like a report.
//   - If a report of 09:55 already has epoch 1 or a later one, the result is false: the election
//     came before the deletion, and the log starts at 20.
func (sf *startFinder) rewoundBelow(start uint64) (rewound bool) {
	reports := sf.reports()
	var since time.Time
	for _, one := range reports {
		if len(one.epochs) == 0 && one.start == start && (since.IsZero() || one.since().Before(since)) {
			since = one.since()
		}
	}
	epoch := sf.lineage.At(start - 1)
	if since.IsZero() || epoch == kafka.NoEpoch {
		return false
	}
	for _, one := range reports {
		epochs := one.epochs
		if epochs.Last().Epoch < epoch {
			continue
		}
		if !one.at.date().After(since) {
			return false
		}
		rewound = rewound || epochs.At(start-1) == epoch
	}
	for _, s := range sf.segments { // no report may have the epoch yet
		if s.epoch == epoch && s.End < start && len(s.Copies) > 0 {
			writtenLater := timeOf(s.last).After(since) && s.Copies[0].stored.After(since)
			rewound = rewound || writtenLater
		}
	}
	return rewound
}

// doubtfulStart returns the highest start of a replica that may or may not be on the lineage, or 0.
// The log keeps the records below it, with a finding.
//
// For example, v has recorded [0:0 2:15], and w has one of these:
//
//   - The start 15 and [1:15], for which mayEndAt is false. The result is 15, because w may have
//     deleted either v's 0-14 or diverged records of epoch 1.
//   - The start 20 and no epochs, for which rewoundBelow is true. The result is 20.
//   - The start 18 and [1:18]. The result is 0: v has epoch 2 at 17 and 18, so w has diverged.
//   - The start 18 and [2:18]. The result is 0: w is on the lineage, and the log starts at 18.
func (sf *startFinder) doubtfulStart() (start uint64) {
	for _, one := range sf.reports() {
		if one.start <= start || sf.startsOnLineage(one.start, one.epochs) {
			continue
		}
		trimmed := len(one.epochs) > 0 && one.epochs[0].Start >= one.start
		omitted := trimmed && sf.lineage.OmitsAt(one.epochs[0].Epoch, one.start)
		if len(one.epochs) == 0 || omitted {
			start = one.start
		}
	}
	return start
}

// raiseStartFromTails raises the log start offset and the high watermark to those in the tail
// indexes. It reports whether one of them has a log start offset on the lineage.
func (sf *startFinder) raiseStartFromTails() (known bool) {
	for _, t := range sf.tails {
		suspect := func(r *replica) bool { return sf.lineage.suspects[r] && r.volume == t.backup.volume }
		if slices.ContainsFunc(sf.replicas, suspect) {
			continue
		}
		start := sf.brokersStart(t.backup.volume, t.Start, t.epochs)
		known = sf.raiseStart(start, t.epochs) || known
		if t.Watermark > 0 && sf.lineage.MayHave(t.epochs.At(t.Watermark-1), t.Watermark-1) {
			sf.watermark = max(sf.watermark, t.Watermark)
		}
	}
	return known
}

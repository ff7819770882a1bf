package disaster

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// evidence is what a reader of the bucket could know about a partition. It comes from the ledger
// and from the simulated brokers. Clones contribute nothing.
type evidence struct {
	p *partition

	witnesses []witness
	// agreed is the offset up to which the store's newest lineage is the true one. It is below the
	// end of the log if an election has not reached the store.
	agreed uint64
	misled bool

	start uint64 // the highest log start offset that reached the store
	// hintedStart may be higher: a partition's manifest shows a start inside a segment only by its
	// first leader epoch, which also begins late if an operator has deleted the checkpoint.
	hintedStart uint64
	described   bool // a manifest says where the log starts
	offered     bool // that manifest is of a running volume
	named       []segment
	stored      []*object // segments of the true log that tierfs has not deleted, damaged ones too
	usable      []*object // those of them that a recovery must use
	tail        []*batch  // of the true log, in intact pieces
	backedUp    uint64    // the end of the last batch of the true log in any piece
}

// witness is an object that shows a lineage: a segment, or a manifest with its leader epochs.
type witness struct {
	tip      *batch
	epochs   []epochEntry
	manifest bool
}

func (x witness) epoch() int { return x.epochs[len(x.epochs)-1].epoch }

// truthful reports whether the witness's last leader epoch is part of the true log.
func (x witness) truthful(p *partition) bool {
	last := x.epochs[len(x.epochs)-1]
	rest := p.tip.since(last.first)
	if len(rest) == 0 || (last.first == x.tip.end() && rest[0].epochFirst == last.first && rest[0].epoch >= last.epoch) {
		return p.tip.contains(x.tip) // an epoch that has no records, or none yet
	}
	return rest[0].epoch == last.epoch && p.tip.contains(x.tip)
}

// collectEvidence returns what the ledger shows of a partition.
func (j *judge) collectEvidence(p *partition) *evidence {
	e := &evidence{p: p, agreed: p.tip.end()}
	for _, o := range j.ledger.all(func(o *object) bool { return !o.writer.clone && o.deletedBy == nil }) {
		switch {
		case o.batches != nil && p.owns(o.batches[0]):
			j.addSegment(e, o)
		case o.index != nil:
			if o.usableIndex() && (!j.seeding || o.writer.name != j.volume.name) {
				j.addIndex(e, o)
			}
		case o.final != nil:
			if r := o.removed; *o.final == p.key() && len(r.epochs) > 0 && (!j.seeding || o.writer.name != j.volume.name) {
				e.witnesses = append(e.witnesses, witness{r.tip, r.epochs, true})
			}
		case !o.exists() || o.writer.replaced: // only the newest manifest under a name counts
		case j.seeding && o.writer == j.volume: // the broker no longer has the partition
		case o.describes(p.name) && !j.superseded(o):
			e.addManifest(o)
			e.offered = e.offered || (e.counts(o.state.replicas[p.name]) && o.writer.running() && !j.revoked(o, p))
		}
	}
	e.start, e.hintedStart = min(e.start, p.start), min(e.hintedStart, p.start)
	for _, x := range e.witnesses {
		if !x.truthful(p) && !e.outdated(x) {
			e.misled, e.agreed = true, min(e.agreed, x.tip.common(p.tip).end())
		}
	}
	return e
}

// describes reports whether an object is a manifest of a partition, or a manifest or a tail index of a
// volume that had it.
func (o *object) describes(name string) bool {
	return o.state != nil && o.state.replicas[name].replica != nil && (o.volume != nil || o.usableIndex() || (o.manifest != nil && o.manifest.Path == name))
}

// superseded reports whether a partition's manifest is of a directory that its volume's newer
// manifest no longer has.
func (j *judge) superseded(o *object) bool {
	return o.manifest != nil && len(j.ledger.all(func(newer *object) bool {
		return newer.volume != nil && newer.writer == o.writer && newer.exists() && newer.state != nil && !newer.time.Before(o.time) &&
			newer.state.replicas[o.manifest.Path].replica != o.state.replicas[o.manifest.Path].replica
	})) > 0
}

// revoked reports whether a final manifest says that the writer of a manifest has since removed a
// partition.
func (j *judge) revoked(o *object, p *partition) bool {
	return len(j.ledger.all(func(later *object) bool {
		return later.final != nil && *later.final == p.key() && later.writer == o.writer && later.exists() && !later.time.Before(o.time)
	})) > 0
}

func (j *judge) hasManifest(r *replica) bool {
	name := r.partition.name
	return len(j.ledger.all(func(o *object) bool {
		return o.exists() && o.describes(name) && o.state.replicas[name].replica == r && !j.mayListRemoved(o, r.partition)
	})) > 0
}

// mayListRemoved reports whether the store cannot tell if a volume's manifest lists a partition's
// new directory or the one that the broker has just removed. Directories without uploads have no
// incarnation, and the volume may have read the old one before it stamped the manifest.
func (j *judge) mayListRemoved(o *object, p *partition) bool {
	if o.volume == nil || slices.Contains(slices.Collect(maps.Values(o.volume.Partitions)), p.name) {
		return false
	}
	return len(j.ledger.all(func(removal *object) bool {
		if removal.final == nil || *removal.final != p.key() || removal.writer != o.writer || !removal.exists() {
			return false
		}
		inc, _ := marker.ParseIncarnation(removal.kept.Manifest.Incarnation)
		// The exemption ends with the lag, after which the volume must write another manifest.
		return inc.IsZero() && time.Since(removal.kept.Removed) <= bucket.ManifestLag
	})) > 0
}

// counts reports whether a replica was on the true lineage of the partition.
func (e *evidence) counts(r replicaState) bool {
	return r.replica != nil && r.replica.partition == e.p && e.p.tip.contains(r.tip)
}

// addState adds the state of a replica that a manifest or a tail index describes.
func (e *evidence) addState(r replicaState) {
	if len(r.epochs) > 0 {
		e.witnesses = append(e.witnesses, witness{r.tip, r.epochs, true})
	}
	if e.counts(r) {
		e.hintedStart, e.described = max(e.hintedStart, r.start), true
	}
	e.raiseStart(r, r.firstBase)
}

// raiseStart notes a start offset that a replica has recorded. It is only a hint if the replica's
// first leader epoch has no records and another epoch has followed: the same report could be that of a
// diverged log of the same length.
func (e *evidence) raiseStart(r replicaState, start uint64) {
	if !e.counts(r) {
		return
	}
	if len(r.epochs) > 0 && r.epochs[0].epoch < e.p.epoch &&
		!slices.ContainsFunc(e.p.tip.since(0), func(b *batch) bool { return b.epoch == r.epochs[0].epoch }) {
		return
	}
	e.start = max(e.start, start)
}

func (e *evidence) addManifest(o *object) {
	r := o.state.replicas[e.p.name]
	if r.replica.partition != e.p {
		return
	}
	if o.overtaken {
		r = o.limitStart(r)
	}
	e.addState(r)
	if o.volume != nil {
		e.raiseStart(r, r.start)
		return
	}
	for _, record := range o.manifest.Records {
		if last := r.tip.before(record.End + 1); last.end() == record.End+1 && e.p.tip.contains(last) {
			e.named = append(e.named, segment{record.Start, last.since(record.Start)})
		}
	}
}

// limitStart lowers the start of a state to that in a partition's manifest, which was built earlier.
func (o *object) limitStart(r replicaState) replicaState {
	if o.manifest == nil {
		return r
	}
	if epochs := parseEpochs(o.manifest.Files[epochFile]); len(epochs) > 0 {
		r.start = min(r.start, epochs[0].first)
	}
	if len(o.manifest.Records) > 0 {
		r.firstBase = min(r.firstBase, o.manifest.Records[0].Start)
	}
	return r
}

// witnessOf returns what an upload or a piece shows. Kafka forgets where an epoch began once the log
// start offset has passed that point, so no uploader can record it.
func witnessOf(o *object) witness {
	x := witness{tip: o.batches[len(o.batches)-1]}
	shownFrom := min(o.deletedBelow, o.batches[0].base)
	if o.damage == archived { // only its metadata is readable, not its batches
		shownFrom = o.deletedBelow
	}
	for _, b := range o.batches {
		x.epochs = append(x.epochs, epochEntry{b.epoch, max(b.epochFirst, shownFrom)})
	}
	return x
}

func (j *judge) addSegment(e *evidence, o *object) {
	tip := o.batches[len(o.batches)-1]
	if o.exists() && (!o.writer.replaced || isShared(o.key) || !e.p.tip.contains(tip)) {
		e.witnesses = append(e.witnesses, witnessOf(o))
	}
	if !e.p.tip.contains(tip) {
		return
	}
	e.stored = append(e.stored, o)
	// An object that every volume has released is about to be deleted.
	if o.damage == intact && j.needed[o.key] && !j.ledger.pendingDeletion(o) && (isShared(o.key) || !j.seeding) {
		e.usable = append(e.usable, o)
	}
}

// outdated reports whether a manifest shows that a later epoch has replaced a witness's lineage.
func (e *evidence) outdated(x witness) bool {
	return slices.ContainsFunc(e.witnesses, func(later witness) bool {
		return later.manifest && later.truthful(e.p) && later.epoch() > x.epoch()
	})
}

// refuted reports whether the store shows that an election has removed a batch from the log.
func (e *evidence) refuted(b *batch) bool {
	newest := -1 // of the witnesses that have the batch
	for _, x := range e.witnesses {
		if x.tip.contains(b) {
			newest = max(newest, x.epoch())
		}
	}
	return slices.ContainsFunc(e.witnesses, func(x witness) bool {
		return x.truthful(e.p) && x.epoch() > newest &&
			slices.ContainsFunc(x.epochs, func(later epochEntry) bool { return later.epoch > b.epoch && later.first <= b.base })
	})
}

// beginning is the lowest offset at which a reader may expect the log to begin.
func (e *evidence) beginning() uint64 {
	if e.described || len(e.stored) == 0 {
		return e.start
	}
	lowest := uint64(math.MaxUint64)
	for _, o := range e.stored {
		lowest = min(lowest, o.segment().base)
	}
	return max(lowest, e.start)
}

// reach returns the end of the longest chain of usable segments from the beginning of the log. A
// chain changes between replicas only at a boundary that both have. It may end only with a segment
// for which last is true, and the pieces of the backup continue it.
func (e *evidence) reach(last func(*object) bool) uint64 {
	from := e.beginning()
	reach, reached := from, map[uint64]bool{}
	byBase := func(a, b *object) int { return int(a.segment().base) - int(b.segment().base) }
	for _, o := range slices.SortedFunc(slices.Values(e.usable), byBase) {
		if s := o.segment(); (s.covers(from) || reached[s.base]) && s.end() <= e.agreed {
			reached[s.end()] = true
			if last(o) {
				reach = max(reach, s.end())
			}
		}
	}
	return e.withTail(reach)
}

// mayBeRunning reports whether a volume's heartbeat may be recent.
func (b *broker) mayBeRunning() bool { return b.running() || time.Since(b.stopped) < heartbeatTimeout }

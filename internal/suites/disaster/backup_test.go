package disaster

import (
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/upload/backup"
)

const (
	backupInterval = 30 * time.Second
	// backupBound is the time after which every record of a running replica must be in the store.
	backupBound = 4 * backupInterval
	keepDeleted = 24 * time.Hour
)

func (b *broker) newBackup() *backup.Backup {
	volume := &backup.Tiered{Volume: b.volume, Root: b.root, Prefix: b.prefix, Manifests: b.manifests, ManifestTimeout: backupInterval / 4}
	options := backup.Options{Volume: volume, Store: b.store(), Interval: backupInterval, KeepDeleted: keepDeleted, Log: b.w.logger(b.name)}
	options.Clock = b.volume.Clock
	if b.w.period > 0 {
		volume.KeepsHistory = func(string) bool { return true }
		options.History = b.w.periodOf
		options.Unsaved = b.volume.Removals.Recent.Unsaved()
	}
	if b.w.reordering != nil {
		options.Volume = observedVolume{volume, b}
		options.MaxPack = smallPack
	}
	return backup.New(options)
}

// indexedStates returns the state that each entry of a tail index describes, by topic id. The entry
// of a removed replica keeps describing its last state.
func (o *object) indexedStates() map[string]replicaState {
	states := map[string]replicaState{}
	if o.previous != nil {
		maps.Copy(states, o.previous.indexed)
	}
	listed := map[string]bool{}
	for _, p := range o.index.Partitions {
		listed[p.TopicID] = true
		if o.state != nil && p.Removed.IsZero() {
			if r := o.state.replicas[p.Name]; r.replica != nil && r.replica.partition.topicID == p.TopicID {
				states[p.TopicID] = r
			}
		}
	}
	maps.DeleteFunc(states, func(id string, _ replicaState) bool { return !listed[id] })
	return states
}

// usableIndex reports whether an object is a tail index that can be read.
func (o *object) usableIndex() bool {
	return o.index != nil && o.exists() && (o.damage == intact || o.damage == stale)
}

// pieces returns the pieces that a tail index has of a topic. Each is a copy of its pack's entry with
// the piece's batches.
func (j *judge) pieces(index *object, topicID string) (pieces []*object) {
	at, _ := tail.ParseIndexKey(index.key)
	for _, p := range index.index.Partitions {
		for _, piece := range filter(p.Pieces, func(tail.Piece) bool { return p.TopicID == topicID }) {
			pack := j.ledger[at.PackKey(piece.Pack)]
			if pack == nil || (pack.deletedBy != nil && index.damage == intact) {
				j.w.fault(neededDeleted, "%s names the missing pack %s", index.key, at.PackKey(piece.Pack))
				continue
			}
			o := *pack
			var ok bool
			o.batches, ok = j.w.bucket.parse(pack.content[piece.Position:][:piece.Size])
			if !ok || o.batches[0].topicID != topicID {
				j.w.fault(wrongRecords, "%s has bytes that no producer wrote to %s", pack.key, p.Name)
				continue
			}
			pieces = append(pieces, &o)
		}
	}
	return pieces
}

// addIndex adds what a tail index shows. A seeded replica gets no pieces.
func (j *judge) addIndex(e *evidence, o *object) {
	if r, ok := o.indexed[e.p.topicID]; ok {
		e.addState(r)
		e.raiseStart(r, r.start)
	}
	for _, piece := range j.pieces(o, e.p.topicID) {
		e.witnesses = append(e.witnesses, witnessOf(piece))
		for _, b := range filter(piece.batches, func(b *batch) bool { return !j.seeding && e.p.tip.contains(b) }) {
			e.backedUp = max(e.backedUp, b.next)
			if piece.exists() && piece.damage == intact {
				e.tail = append(e.tail, b)
			}
		}
	}
}

// withTail returns how far the intact pieces continue a log that ends at an offset.
func (e *evidence) withTail(end uint64) uint64 {
	for _, b := range slices.SortedFunc(slices.Values(e.tail), func(a, b *batch) int { return int(a.base) - int(b.base) }) {
		if b.base <= end && b.next <= e.agreed {
			end = max(end, b.next)
		}
	}
	return end
}

// secure notes that the backup has had the time to store the records of the running replicas.
func (w *world) secure() {
	for _, p := range w.livePartitions() {
		if slices.ContainsFunc(p.inSync(), func(b *broker) bool { return b.prefix == w.prefix && b.volume.Owner.Err() == nil }) {
			p.secured, p.securedStart = p.tip, p.leader.replicas[p.name].start
			for _, b := range p.inSync() {
				p.securedStart = min(p.securedStart, b.replicas[p.name].start)
				b.replicas[p.name].secure()
			}
		}
	}
}

// judgeBound checks the promise of the backup, without looking at what the volumes have written: an
// undamaged store has every record that a running replica has had for backupBound.
func (j *judge) judgeBound(e *evidence, log *recoveredLog) {
	// A restored broker fetches what only a running replica's private objects have.
	private := !j.attaching && j.replicaMayRun(e.p.name) && slices.ContainsFunc(e.stored, func(o *object) bool { return !isShared(o.key) && j.running[o.writer.name] })
	stopped := log == nil && j.policy == refuseGaps && len(j.findings(e.p.name)) > 0
	if j.seeding || j.w.bucket.damaged || e.misled || private || stopped {
		return
	}
	for offset := e.p.everDeleted(); offset < e.p.secured.end(); offset++ {
		if !log.has(offset) {
			j.fault(lateBackup, e, log, "offset %d is missing, but the offsets below %d are older than the bound", offset, e.p.secured.end())
			return
		}
	}
}

// judgeCheckpoints checks that Kafka recovers exactly the active segment of a restored log, and
// regards all its records as committed.
func (j *judge) judgeCheckpoints(e *evidence, log *recoveredLog, into *broker) {
	for file, want := range map[string]uint64{recoveryPointFile: log.segments[len(log.segments)-1].base, highWatermarkFile: log.end()} {
		data, _ := into.read("", file)
		if got := parseOffsets(data)[log.name]; got != want {
			j.fault(wrongMetadata, e, log, "%s has %d, not %d", file, got, want)
		}
	}
}

// damageBackup damages a volume's tail index, or one of the packs that it names.
func (w *world) damageBackup() {
	b, how, position := pick(w, w.brokers), pick(w, []damage{lost, flipped, archived}), w.random.IntN(1<<20)
	index := pick(w, w.bucket.ledger().all(func(o *object) bool { return o.writer == b && o.usableIndex() }))
	which := w.random.IntN(4)
	if index == nil {
		return
	}
	key := index.key
	if packs := slices.Sorted(maps.Keys(index.index.Packs)); which > 0 && len(packs) > 0 {
		at, _ := tail.ParseIndexKey(key)
		key = at.PackKey(packs[position%len(packs)])
	} else if how == archived {
		how = stale
	}
	w.note("damage: %s %s", key, how)
	w.must(w.bucket.damageObject(w.t.Context(), key, how, position))
}

package disaster

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/upload/backup"
)

// handoverBound is the time that the handover of a moved replica may take. Its volume searches for
// the new replica's index every 30 rounds, and then keeps the pieces for the replication lag.
const handoverBound = 30*backupInterval + tail.ReplicationLag

// outlive runs the cluster until its history is over, removes the dead volumes, and checks that the
// store has nothing of the history.
func (w *world) outlive(period time.Duration) {
	if w.bucket.damaged {
		return
	}
	for _, b := range w.brokers {
		w.setClock(b, 0)
		switch {
		case b.ended():
			w.loseDisk(b)
		case b.clone:
			b.stop(true)
		case b.dir != "" && !b.running():
			b.start()
		}
	}
	w.cleanUp()
	w.wait(period + period/24 + 2*time.Minute)
	for _, b := range w.brokers {
		if b.ended() {
			w.collectVolume(b)
		}
	}
	if w.clocks.startedWrong && w.clocks.wasAhead {
		return
	}
	w.judgeExpired(w.bucket.ledger())

	pending := w.bucket.ledger().packsOfRemovedReplicas()
	maps.Copy(pending, w.bucket.ledger().packsToEvacuate())
	w.wait(backup.GracePeriod + 2*time.Minute)
	w.judgeDeleted(w.bucket.ledger(), pending)

	// A handover or an evacuation can outlast the history, and the grace period of its packs begins only after it.
	if len(pending) > 0 {
		w.wait(max(handoverBound, backup.GracePeriod/3))
		w.judgeDeleted(w.bucket.ledger(), nil)
	}

	if w.t.Failed() && *verbose {
		w.t.Log(w.bucket.ledger())
	}
}

// mustBeGone reports whether an existing object is that of a volume which has had the chance to delete
// it, or which gc has removed.
func (o *object) mustBeGone() bool {
	return o.exists() && o.writer.gcErr == nil && (!o.writer.clone || o.writer.collected)
}

// judgeExpired checks that no manifest and no tail index names removed records.
func (w *world) judgeExpired(l ledger) {
	for _, o := range l.all((*object).mustBeGone) {
		if o.isHistory() || (o.index != nil && len(o.index.History) > 0) {
			w.fault(endlessHistory, "%s still has a history", o.key)
		}
		if o.index == nil {
			continue
		}
		for _, entry := range filter(o.index.Partitions, func(entry tail.Partition) bool { return entry.Removed.IsZero() }) {
			r := o.writer.replicas[entry.Name]
			if r != nil && len(entry.Pieces) > 0 && entry.Pieces[0].Next <= r.start {
				w.fault(endlessHistory, "%s has the offsets %d to %d of %s", o.key, entry.Pieces[0].From, entry.Pieces[0].Next-1, entry.Name)
			}
		}
	}
}

// packsOfRemovedReplicas returns the keys of the packs that an index names for a removed replica.
func (l ledger) packsOfRemovedReplicas() map[string]bool {
	keys := map[string]bool{}
	for _, o := range l.all((*object).exists) {
		at, isIndex := tail.ParseIndexKey(o.key)
		if !isIndex {
			continue
		}
		for _, entry := range o.index.Partitions {
			if entry.Removed.IsZero() {
				continue
			}
			for _, piece := range entry.Pieces {
				keys[at.PackKey(piece.Pack)] = true
			}
		}
	}
	return keys
}

// packsToEvacuate returns the keys of the packs that have both current pieces and residue.
func (l ledger) packsToEvacuate() map[string]bool {
	keys := map[string]bool{}
	for _, o := range l.all((*object).exists) {
		at, isIndex := tail.ParseIndexKey(o.key)
		if !isIndex || o.index.Erasure == nil {
			continue
		}
		for id, residue := range o.index.Erasure.Packs {
			if residue.Unused.IsZero() {
				keys[at.PackKey(id)] = true
			}
		}
	}
	return keys
}

// judgeDeleted checks that the store has no pack that no index names, and no removed segment that is
// neither in use nor kept for backup.keep_deleted. The keys in notDue have a later deadline.
func (w *world) judgeDeleted(l ledger, notDue map[string]bool) {
	used := map[string]bool{}
	maps.Copy(used, notDue)
	for _, b := range w.brokers {
		for key := range b.needs {
			used[key] = true
		}
		for _, o := range b.leftOut {
			used[o.key] = true
		}
	}
	var kept []marker.Marker
	for _, o := range l.all((*object).exists) {
		if o.final != nil {
			kept = append(kept, o.kept.Manifest.Records...)
		}
		if at, ok := tail.ParseIndexKey(o.key); ok {
			for id := range o.index.Packs {
				used[at.PackKey(id)] = true
			}
		}
	}
	for _, o := range l.all(func(o *object) bool { return o.mustBeGone() && !used[o.key] }) {
		if _, _, isPack := tail.ParsePackKey(o.key); isPack {
			w.fault(endlessHistory, "no index names %s", o.key)
		}
		named := func(m marker.Marker) bool { return strings.Contains(o.key, m.UploadID.String()) }
		pinned := slices.ContainsFunc(l.siblings(o, ".ref"), func(ref *object) bool { return !ref.mustBeGone() || l.isOrphan(ref) })
		if o.batches != nil && w.wasRemoved(o.batches[len(o.batches)-1]) && !slices.ContainsFunc(kept, named) && !pinned && !w.staysUntilGC(o) {
			w.fault(endlessHistory, "%s has the offsets %d to %d", o.key, o.segment().base, o.segment().end()-1)
		}
	}
}

// staysUntilGC reports whether a private upload has truncated records, and is from before a restore of its
// volume. It was never a part of the history, and the orphan sweep keeps such objects.
func (w *world) staysUntilGC(o *object) bool {
	last := o.batches[len(o.batches)-1]
	truncated := !slices.ContainsFunc(w.partitions, func(p *partition) bool { return p.tip.contains(last) })
	return truncated && !isShared(o.key) && !o.writer.collected && !o.writer.restored.Before(o.time)
}

// isOrphan reports whether a reference is from before a restore, and was never a part of the history.
// A restore keeps the reference of a segment that it downloads, and only gc removes that.
func (l ledger) isOrphan(ref *object) bool {
	names := func(m marker.Marker) bool { return strings.HasSuffix(ref.key, "."+m.RefID.String()+".ref") }
	for _, o := range l {
		for ; o != nil && o.isHistory(); o = o.previous {
			if slices.ContainsFunc(o.kept.Manifest.Records, names) {
				return false
			}
		}
	}
	return !ref.writer.stopped.Before(ref.time)
}

// wasRemoved reports whether retention, DeleteRecords or the log cleaner may have removed a batch.
func (w *world) wasRemoved(b *batch) bool {
	return slices.ContainsFunc(w.livePartitions(), func(p *partition) bool { return p.owns(b) && (b.next <= p.start || p.compacted) })
}

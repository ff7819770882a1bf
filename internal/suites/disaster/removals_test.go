package disaster

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/volume"
)

// This file has the events of the seeds with backup.history, in which Kafka removes records.

// unlinkDelay is Kafka's file.delete.delay.ms.
const unlinkDelay = time.Minute

// useHistory turns backup.history on. The shortest period ends within most seeds.
func useHistory(w *world) {
	w.backup = true
	w.period = pick(w, []time.Duration{15 * time.Minute, 15 * time.Minute, 40 * time.Minute, 6 * time.Hour})
}

func (w *world) periodOf(string) time.Duration { return w.period }

// runWithRemovals is [world.run] for a cluster with backup.history.
func (w *world) runWithRemovals() {
	w.createCluster()
	events := []event{{10, w.produceAny}, {7, w.waitAny}, {3, w.applyRetention}, {3, w.deleteRecords}, {2, w.shortenRetention}}
	optional := []event{
		{2, w.changeLeader}, {2, w.electUnclean}, {2, w.partBoundaries}, {3, w.stopOrStart}, {2, w.reassign}, {1, w.recreateTopic},
		{1, w.replaceBroker}, {1, w.replaceDisk}, {1, w.copyDisk}, {1, w.restoreClone}, {2, w.restoreLost}, {1, w.seedReplica}, {1, w.collect},
		{1, w.attachAny}, {2, w.rehearse},
	}
	events = append(events, filter(optional, func(event) bool { return w.chance(35) })...)
	if w.chance(25) {
		events = append(events, event{1, w.damageAny}, event{1, w.damageBackup}, event{2, w.damageHistory})
	}
	for range 8 + w.random.IntN(14) {
		w.apply(events)
		if w.chance(20) {
			w.apply([]event{{1, w.attachPastOfAny}})
		}
	}
	w.apply([]event{{3, w.restoreLost}, {1, w.attachAny}, {1, w.collect}, {1, w.rehearse}})
	w.apply([]event{{1, w.waitAny}})
	for range 3 {
		w.apply([]event{{1, w.attachPastOfAny}})
	}
	if w.period < time.Hour && w.chance(30) {
		w.apply([]event{{1, func() { w.outlive(w.period) }}})
	}
}

// shortenRetention is a typo in retention.ms: each replica rolls its active segment, and deletes all
// others. Some records may be seconds old.
func (w *world) shortenRetention() {
	p := w.onlinePartition()
	if p == nil {
		return
	}
	if w.chance(50) {
		w.produce(p)
	}
	w.settle()
	for _, b := range p.inSync() {
		b.replicas[p.name].roll()
	}
	p.raiseStart(p.tip.end())
	w.note("retention empties %s at %d", p.name, p.start)
	w.cleanUp()
}

// damageHistory damages a history manifest, or a segment that Kafka has removed.
func (w *world) damageHistory() {
	how, position := pick(w, []damage{lost, flipped, archived}), w.random.IntN(1<<20)
	o := pick(w, w.bucket.ledger().all(func(o *object) bool {
		return o.exists() && (o.isHistory() || (o.batches != nil && !o.batches[0].removed.IsZero()))
	}))
	if o != nil {
		w.note("damage: %s %s", o.key, how)
		w.must(w.bucket.damageObject(w.t.Context(), o.key, how, position))
	}
}

func (o *object) isHistory() bool { return o.kept != nil && o.kept.History != nil }

// delayedUnlink is a file that Kafka has renamed in order to delete it.
type delayedUnlink struct {
	dir, name string
	due       time.Time
}

// deleteFile deletes a file of a segment, if it exists. Without Kafka's rename, the volume would take
// that for an operator's rm.
func (b *broker) deleteFile(dir, name string) {
	err := b.in(dir, func(d volume.Dir) error { return b.volume.Namespace.Rename(d, name, d, name+".deleted", 0) })
	if errors.Is(err, unix.ENOENT) {
		return
	}
	b.w.must(err)

	if b.w.period == 0 {
		b.unlink(dir, name+".deleted")
		return
	}
	b.unlinks = append(b.unlinks, delayedUnlink{dir, name + ".deleted", time.Now().Add(unlinkDelay)})
}

// unlinkDue unlinks the renamed files whose delay is over at a time.
func (b *broker) unlinkDue(at time.Time) {
	for len(b.unlinks) > 0 && !b.unlinks[0].due.After(at) {
		b.unlink(b.unlinks[0].dir, b.unlinks[0].name)
		b.unlinks = b.unlinks[1:]
	}
}

// sleep lets time pass. With backup.history, the brokers unlink files and the cluster gets recovery
// points meanwhile.
func (w *world) sleep(d time.Duration) {
	if w.period == 0 {
		time.Sleep(d)
		w.scheduler.drain()
		return
	}
	for end := time.Now().Add(d); time.Now().Before(end); {
		w.writePoint()
		running := filter(w.brokers, (*broker).running)
		step := min(time.Until(end), pointInterval)
		for _, b := range filter(running, func(b *broker) bool { return len(b.unlinks) > 0 }) {
			step = min(step, max(time.Until(b.unlinks[0].due), time.Millisecond))
		}
		time.Sleep(step)
		w.scheduler.drain()
		for _, b := range running {
			b.unlinkDue(time.Now())
		}
		w.scheduler.drain()
	}
}

// secure notes that the backup has had the time to store the replica's records. That includes those
// that Kafka has removed since it appended them, unless the mount has stopped in between.
func (r *replica) secure() {
	for _, b := range r.appended {
		b.secured = true
	}
	r.appended = nil
	for _, s := range r.segments {
		for _, b := range s.batches {
			b.secured = b.secured || b.base >= max(r.start, r.rewritten)
		}
	}
}

// noteDelay is the time that a mount may take to store the manifest of a removed segment.
const noteDelay = 2 * time.Second

// recentRemoval is a range of offsets, both inclusive, whose segments Kafka has renamed at a time.
type recentRemoval struct {
	partition *partition
	from, to  uint64
	at        time.Time
}

// recentRemovals returns the replica's segments that wait for their unlink.
func (r *replica) recentRemovals() (all []recentRemoval) {
	for _, u := range r.broker.unlinks {
		if u.dir == r.partition.name && baseOf(u.name) < r.segments[0].base {
			all = append(all, recentRemoval{r.partition, baseOf(u.name), r.segments[0].base - 1, u.due.Add(-unlinkDelay)})
		}
	}
	return all
}

// interrupt notes that the broker's mount has stopped. The segments that Kafka has just removed may
// then be missing from the history.
func (b *broker) interrupt() {
	removals := slices.Clone(b.lastRemovals)
	for _, r := range b.replicas {
		r.appended = nil
		removals = append(removals, r.recentRemovals()...)
	}
	for _, one := range removals {
		if time.Since(one.at) < noteDelay {
			b.w.giveUpRemoved(one)
		}
	}
}

// rescueDelay is the time that the backup may take to read a removed segment that has no upload.
const rescueDelay = backupInterval / 4

// giveUpOverwritten precedes the removal of segments by the log cleaner. Their renames unlink the files
// that its previous pass has left, and the backup may not have read those yet.
func (r *replica) giveUpOverwritten(old []segment) {
	for _, s := range old {
		unread := func(u delayedUnlink) bool {
			return u.name == segmentFile(s.base, ".log.deleted") && time.Until(u.due) >= unlinkDelay-rescueDelay
		}
		if slices.ContainsFunc(r.broker.unlinks, unread) {
			r.appended = filter(r.appended, func(b *batch) bool { return b.base < s.base || b.base >= r.rewritten })
		}
	}
}

// giveUpDeleted notes that gc removes the segments below the log start offset that a dead volume had
// not removed yet. Its preview does not name them, because the store does not record their period.
func (b *broker) giveUpDeleted() {
	for _, r := range b.replicas {
		if p := r.partition; !b.clone && p.start > r.segments[0].base {
			p.giveUp(r.segments[0].base, p.start-1)
		}
	}
}

// giveUpRemoved is giveUp for removed segments that only a stopped mount may have uploaded. The other
// replicas have relied on those uploads, so they do not store the records later either.
func (w *world) giveUpRemoved(removal recentRemoval) {
	p := removal.partition
	p.giveUp(removal.from, removal.to)
	for _, other := range w.brokers {
		if r := other.replicas[p.name]; r != nil && r.partition == p {
			r.appended = filter(r.appended, func(b *batch) bool { return b.next <= removal.from || b.base > removal.to })
		}
	}
}

// giveUp notes that the store may lose some offsets, both inclusive.
func (p *partition) giveUp(from, to uint64) {
	for _, b := range p.tip.since(from) {
		b.secured = b.secured && b.base > to
	}
}

// inPeriod reports whether the history of something that Kafka removed at a time must still exist.
// The catalog may ignore what is in the last tenth of its period.
func (w *world) inPeriod(removed time.Time) bool { return time.Since(removed) < w.period*9/10 }

// owes reports whether an undamaged store must have a batch of the true log.
func (w *world) owes(b *batch) bool {
	return b.secured && (b.removed.IsZero() || w.inPeriod(b.removed))
}

func (w *world) owesAll(batches []*batch) bool {
	return !slices.ContainsFunc(batches, func(b *batch) bool { return !w.owes(b) })
}

package disaster

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/volume"
)

// heartbeatTimeout is how long after its last heartbeat a volume may count as running.
const heartbeatTimeout = 16 * time.Minute

const movedPrefix = "moved/here"

// damageAny damages a segment, a sidecar or a manifest. It chooses by offsets and volumes, because
// keys contain random ids.
func (w *world) damageAny() {
	l := w.bucket.ledger()
	position := w.random.IntN(1 << 20)
	if w.chance(30) {
		b, how, which := pick(w, w.brokers), pick(w, []damage{lost, stale}), pick(w, []string{"all", "volume", w.names[0], w.secondName()})
		w.note("damage: manifests of %s (%s) %s", b.name, which, how)
		for _, o := range l.all(func(o *object) bool { return o.writer == b }) {
			if (o.volume != nil && (which == "all" || which == "volume")) || (o.manifest != nil && (which == "all" || which == o.manifest.Path)) {
				w.must(w.bucket.damageObject(w.t.Context(), o.key, how, 0))
			}
		}
		return
	}
	p := pick(w, w.livePartitions())
	offset := p.start + w.random.Uint64N(p.tip.end()-p.start+1)*uint64(w.random.IntN(4))/3
	how, sidecar, every := pick(w, []damage{lost, lost, flipped, archived}), w.chance(35), w.chance(30)
	copies := l.all(func(o *object) bool {
		return o.exists() && o.batches != nil && p.owns(o.batches[0]) && o.segment().covers(offset)
	})
	slices.SortStableFunc(copies, func(a, b *object) int {
		return cmp.Or(a.time.Compare(b.time), cmp.Compare(a.writer.name, b.writer.name))
	})
	if one := pick(w, copies); one != nil && !every {
		copies = []*object{one}
	}
	for _, o := range copies {
		key := o.key
		if sidecar {
			key = sidecarKey(key)
		}
		if l[key] == nil { // attach has copied the segment without its damaged sidecar
			continue
		}
		w.note("damage: %s %s (byte %d)", key, how, position/8%len(l[key].data))
		w.must(w.bucket.damageObject(w.t.Context(), key, how, position))
	}
}

// restoreLost destroys the disk of one broker, or of all, and restores one of them.
func (w *world) restoreLost() {
	b := pick(w, w.members())
	if b == nil {
		return
	}
	if w.chance(25) {
		for _, other := range filter(w.runningBrokers(), func(other *broker) bool { return other != b }) {
			w.stop(other)
		}
	}
	w.loseDisk(b)
	if w.chance(30) {
		w.wait(pick(w, []time.Duration{2 * time.Minute, heartbeatTimeout}))
	}
	w.restoreAndStart(b, b)
}

// rehearse restores a broker as if its disk were lost now. It uses a copy of the bucket, so the
// scenario continues undisturbed.
func (w *world) rehearse() {
	from := pick(w, w.members())
	if from == nil {
		return
	}
	original := w.bucket
	into := &broker{w: w, name: from.name, node: from.node, prefix: w.prefix, shares: from.shares}
	defer func() {
		into.stop(false)
		w.bucket = original
	}()
	w.bucket = original.fork()
	w.note("on a copy of the bucket:")
	w.restoreAndJudge(from, into)
}

// restoreMovedBucket restores a broker of a lost cluster from a copy of the bucket.
func (w *world) restoreMovedBucket() {
	b := pick(w, w.members())
	if b == nil {
		return
	}
	for _, other := range w.brokers {
		other.stop(w.chance(50))
		needs := map[string]string{}
		for key, file := range other.needs {
			needs[strings.Replace(key, w.prefix, movedPrefix, 1)] = file
		}
		other.needs = needs
	}
	w.note("all brokers stop, and the bucket moves to another prefix")
	w.must(w.bucket.move(w.t.Context(), w.prefix, movedPrefix))
	w.prefix, b.prefix, w.over = movedPrefix, movedPrefix, true
	w.wait(heartbeatTimeout)
	w.restoreAndStart(b, b)
}

// restoreClone restores a volume under another name, and experiments with the result.
func (w *world) restoreClone() {
	original := pick(w, w.members())
	if original == nil {
		return
	}
	b := &broker{w: w, name: fmt.Sprint("drill", len(w.brokers)), node: original.node, prefix: w.prefix, shares: original.shares, clone: true}
	w.brokers = append(w.brokers, b)
	w.restoreAndStart(original, b)
	if b.running() && !w.t.Failed() {
		w.experiment(b)
	}
}

// restoreAndJudge restores the volume of from into a new disk of into, and mounts it if that has
// succeeded.
func (w *world) restoreAndJudge(from, into *broker) (logs []*recoveredLog) {
	j := w.newJudge(from, pick(w, []gapPolicy{refuseGaps, refuseGaps, truncateAtGaps, keepGaps}))
	j.takesOver = from == into
	into.newDisk()
	into.state.Store(nil)
	j.outcome = w.restore(from, into, j.policy)
	w.note("restore %s as %s, gaps: %s%s", from.name, into.name, j.policy, j.outcome)
	if policy := pick(w, []gapPolicy{refuseGaps, truncateAtGaps, keepGaps}); j.err != nil && j.policy == refuseGaps && policy != refuseGaps {
		// The operator follows the advice of the error, and accepts the loss.
		first := j.outcome
		j.policy, j.outcome = policy, w.restore(from, into, policy)
		w.note("the same again, gaps: %s%s", j.policy, j.outcome)
		j.failed, j.reports = j.failed && first.failed, append(j.reports, first.reports...)
	}
	if j.failed {
		into.dir = ""
	} else {
		into.open()
		logs = into.readLogs()
	}
	j.judgeRestore(into, logs)
	return logs
}

// restoreAndStart is restoreAndJudge, followed by a start of the broker.
func (w *world) restoreAndStart(from, into *broker) {
	w.settle()
	for _, b := range w.brokers {
		if b.replaced && b.name == into.name { // the restore may adopt its objects, and delete them later
			b.needs, b.inherited = nil, true
		}
	}
	for _, log := range w.restoreAndJudge(from, into) {
		into.adopt(log)
	}
	if into.dir != "" {
		into.restored = time.Now()
		into.start()
	}
}

// adopt makes a recovered directory a replica. The operator deletes one that is incomplete, so that
// it does not become the true log by an election.
func (b *broker) adopt(log *recoveredLog) {
	p := log.partition
	b.lastHad[p] = time.Now()
	if p == nil || !log.contiguous() || log.first() > p.everDeleted() || log.start > log.end() {
		b.w.note("%s discards %s", b.name, log.name)
		if p != nil && len(log.batches()) > 0 {
			b.removed[p.key()] = replicaState{tip: log.tip(), epochs: parseEpochs(log.files[epochFile])}
			if !b.clone {
				p.incomplete = append(p.incomplete, log)
			}
		}
		b.discard(log.name)
		return
	}
	r := &replica{broker: b, partition: p, start: log.start, rollAfter: b.w.rollAfter}
	for _, s := range log.segments {
		r.segments = append(r.segments, s.segment)
	}
	r.tip = log.tip()
	b.replicas[p.name] = r
	r.writeEpochs()
}

// copyDisk mounts a copy of a broker's disk, usually under another prefix.
func (w *world) copyDisk() {
	original := pick(w, w.members())
	if original == nil {
		return
	}
	b := &broker{w: w, name: original.name, node: original.node, prefix: w.prefix, shares: original.shares, evicts: true, clone: true}
	if w.chance(80) {
		b.prefix = fmt.Sprint("staging", len(w.brokers))
	}
	w.brokers = append(w.brokers, b)
	b.newDisk()
	w.must(copyTree(original.dir, b.dir))
	for name, r := range original.replicas {
		copied := *r
		copied.broker, copied.segments = b, slices.Clone(r.segments)
		b.replicas[name] = &copied
	}
	b.start()
	w.note("mount a copy of %s under the prefix %s", b.name, b.prefix)
	if b.prefix != w.prefix && w.chance(50) {
		w.note("the copy takes ownership: %v", b.background.Gate.TakeOwnership(w.t.Context(), false))
		w.scheduler.drain() // the mount renews its references in no fixed order
	}
	w.experiment(b)
}

// experiment writes to a clone's partitions or deletes them, as a cluster of its own.
func (w *world) experiment(b *broker) {
	for _, r := range b.sortedReplicas() {
		p := new(*r.partition)
		r.partition = p
		p.elect(b)
		switch {
		case w.chance(35):
			w.note("the clone deletes %s", p.name)
			r.remove()
		case w.chance(30):
			w.note("the clone deletes the records of %s", p.name)
			r.raiseStart(r.tip.end())
			fallthrough
		default:
			w.produce(p)
			w.produce(p)
		}
	}
	b.cleanUp()
	w.wait(pick(w, []time.Duration{3 * time.Minute, 2*time.Minute + deleteGrace + 2*shareWait}))
	if w.chance(60) {
		w.stop(b)
	}
}

// seedReplica seeds a replica of a partition on a broker, and then assigns it to that broker.
func (w *world) seedReplica() {
	p := w.onlinePartition()
	if p == nil {
		return
	}
	b := w.newAssignee(p)
	if b == nil || !b.shares {
		return
	}
	w.settle()
	j := w.newJudge(b, refuseGaps)
	j.seeding = true
	topicIDs := map[string]string{}
	j.topicIDGiven = w.chance(50)
	if j.topicIDGiven {
		topicIDs[p.name[:strings.LastIndexByte(p.name, '-')]] = p.topicID
	}
	j.outcome = w.runSeedCommand(b, p.name, topicIDs)
	w.note("plant %s on %s (topic id given: %t)%s", p.name, b.name, j.topicIDGiven, j.outcome)
	if j.failed {
		j.judgeSeed(p, nil)
	} else {
		log := b.readLog(p.name, 0)
		j.judgeSeed(p, log)
		active := b.openForBroker(p.name, segmentFile(log.end(), ".log"))
		active.Closed(true)
		active.Release()
		b.adopt(log)
	}
	w.moveReplica(p, b)
}

// repair runs a deep check with repair on a stopped broker. Every damaged object of that volume
// must be reported or repaired, and no segment that was still local may be lost to an eviction.
func (w *world) repair() {
	b := pick(w, w.runningBrokers())
	if b == nil {
		return
	}
	local := map[string]bool{}
	for _, p := range b.volume.Table.Partitions() {
		for _, s := range p.Segments() {
			local[p.Path()+"/"+s.Name()] = s.State == volume.Local || s.State == volume.Uploaded
		}
	}
	w.stop(b)
	before := w.bucket.ledger()
	result := w.checkAndRepair(b)
	w.note("check --deep --repair %s%s", b.name, result)
	if !w.bucket.damaged && (result.failed || len(result.reports) > 0) {
		w.fault(falseFinding, "check of %s%s", b.name, result)
	}
	for key, file := range b.needs {
		name, base := path.Dir(file), before[key].segment().base
		if !before.readable(key) && !local[file] && !result.covers(name, base) {
			w.fault(silentLoss, "check of %s does not report %s, which is %s", b.name, key, before[key].damage)
		}
	}
	b.evicts = true
	b.start()
	w.wait(7 * time.Minute)
	for _, r := range b.sortedReplicas() {
		for _, s := range r.segments {
			name := segmentFile(s.base, ".log")
			if _, err := b.read(r.partition.name, name); err != nil && local[r.partition.name+"/"+name] {
				w.fault(unreadable, "%s/%s was intact on the disk of %s at the repair: %v", r.partition.name, name, b.name, err)
			}
		}
	}
}

// readEverything compares every running replica with what its broker wrote.
func (w *world) readEverything() {
	for _, b := range w.runningBrokers() {
		for _, r := range b.sortedReplicas() {
			for _, s := range r.segments {
				if got := b.readSegment(r.partition.name, s.base); got.err == nil && !slices.Equal(got.batches, s.batches) {
					w.fault(wrongRecords, "%s has other records in %s at %d than it wrote", b.name, r.partition.name, s.base)
				}
			}
		}
	}
}

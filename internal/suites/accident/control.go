package accident

import (
	"maps"
	"slices"
)

// A control is an operation of the broker itself, an unusual setup or a passing fault.
type control struct {
	name      string
	replicas  int  // at least
	compacted bool // the topic's cleanup.policy
	needsHost bool // see [Host]
	ownDisk   bool // the first log directory is on a file system of its own
	holdBack  bool // see [world.prepare]
	// adjust changes the plan to what the control needs. It may be nil.
	adjust func(*Plan)
	// story replaces [world.runControl] and run.
	story func(*world)
	// run does the operation, and returns the objects that it has made obsolete.
	run func(w *world, before *stored) obsolete
}

// obsolete has the keys of objects whose records the broker has ended.
type obsolete struct {
	removed []string // the backup keeps them for backup.history or backup.keep_deleted
}

var controls = []*control{
	{name: "clean restart", run: restartAll(cleanRestart)},
	{name: "restart after a kill", run: restartAll(killed)},
	{name: "log recovery of all segments", run: restartAll(fullRecovery)},
	{name: "log recovery of a torn active segment", run: tornActive},
	{name: "log recovery of a torn sealed segment", replicas: 3, holdBack: true, run: tornSealed},
	{name: "truncation of the active segment", replicas: 3, run: truncation(2, 0, noRestart)},
	{name: "truncation into an uploaded segment", replicas: 3, run: truncation(2*batchesPerSegment, 0, noRestart)},
	{name: "truncation after a restart", replicas: 3, run: truncation(2*batchesPerSegment, 0, killed)},
	{name: "truncation to the base of a segment", replicas: 3, run: truncation(2*batchesPerSegment, batchesPerSegment/2, noRestart)},
	{name: "clean election below min.insync.replicas", replicas: 3, run: belowMinISR},
	{name: "retention", run: expiry(2 * recordsPerSegment)},
	{name: "DeleteRecords inside a segment", run: expiry(recordsPerSegment + recordsPerBatch)},
	{name: "log cleaner", compacted: true, run: cleaner(merging)},
	{name: "log cleaner without a mount merges segments", compacted: true, adjust: allLocal, run: unmountedCleaner(merging)},
	{name: "log cleaner without a mount empties segments", compacted: true, adjust: allLocal, run: unmountedCleaner(emptying)},
	{name: "log cleaner without a mount keeps the sizes", compacted: true, adjust: allLocal, run: unmountedCleaner(sameSize)},
	{name: "log cleaner without a mount, and then a flipped bit", compacted: true, adjust: allLocal, story: damagedOutput},
	{name: "truncation into a gap, with late write-back", replicas: 3, compacted: true, adjust: lateWrites, run: truncationIntoGap},
	{name: "Iggy's WAL rolls back across a roll", adjust: oneIggyServer, story: walRollback},
	{name: "move to another broker", run: move(false)},
	{name: "move to another log directory", run: move(true)},
	{name: "the broker writes through a group", needsHost: true, run: groupAccess},
	{name: "the broker writes through an ACL", needsHost: true, run: aclAccess},
	{name: "the broker has another uid", needsHost: true, run: changedUID},
	{name: "the broker runs as root", needsHost: true, run: rootBroker},
	{name: "the store refuses the backup for a while", run: refusedBackup},
	{name: "the disk stalls for a while", needsHost: true, ownDisk: true, adjust: writeThrough, run: stalledDisk},
}

// runControl is the story of a control, which must raise no problem and leave no object behind.
func (w *world) runControl(c *control) {
	w.startKafka()
	before := w.prepare(c.holdBack)
	ended := c.run(w, before)
	w.pause(false)
	w.produce(batchesPerSegment)
	w.settle()
	w.checkLogs("the mount")

	var gone []string
	if w.plan.backup != withBackup {
		gone = ended.removed
	}
	if !w.eventually("the obsolete objects are deleted", func() bool { return !slices.ContainsFunc(gone, w.hasObject) }) {
		w.report(kept, "%s", gone[slices.IndexFunc(gone, w.hasObject)])
	}

	if w.plan.backup == withBackup {
		w.checkBackup(before)
	}
	if w.plan.backup != noBackup {
		w.checkNoFinding()
		w.await("the status claims all records", w.claimsAll)
		w.checkClaim()
	}
	if w.plan.compacted && w.plan.uploadsAll() {
		w.checkCleanedUploads()
	}
	w.checkNoProblem()

	for _, n := range w.nodes {
		if n.reports(damageProblem) { // even the repair after a false alarm must be harmless
			n.repair()
		}
		n.evictAll()
	}
	w.checkLogs("evict --all")
}

// checkNoProblem requires that no status has shown a problem.
func (w *world) checkNoProblem() {
	for _, n := range w.nodes {
		n.status()
		for _, code := range slices.Sorted(maps.Keys(n.problems)) {
			if code == "paused" && w.plan.control.holdBack {
				continue
			}
			w.report(falseAlarm, "%s: %s: %s %s", n.name, code, n.problems[code].Problem, n.problems[code].Detail)
		}
	}
}

// checkNoFinding requires that the log in the store is readable without a complaint.
func (w *world) checkNoFinding() {
	if out := w.cat(); out.code != 0 {
		w.report(falseAlarm, "cat exits with %d: %s", out.code, out.stderr)
	}
}

// objectsBelow returns the keys of the victim's segments that end at or below an offset.
func (w *world) objectsBelow(offset uint64, before *stored) (keys []string) {
	for id, content := range before.segments {
		if id.partition == victim && id.base+recordsPerSegment <= offset {
			keys = append(keys, w.objectsOf(id, content)...)
		}
	}
	return keys
}

func restartAll(how restart) func(*world, *stored) obsolete {
	return func(w *world, _ *stored) obsolete {
		for _, n := range w.nodes {
			n.stopBroker(how)
			n.unmount()
			w.must(n.mount())
			w.reviveBrokers()
		}
		return obsolete{}
	}
}

// appendUncommitted appends batches that only the leader gets. The ledger's log does not keep them.
func (p *partition) appendUncommitted(leader *node, batches int) {
	end := p.end
	for range batches {
		b := p.nextBatch()
		leader.do(leader.broker.Append(p.name, b.data, b.rolls))
	}
	p.discardFrom(end)
}

// tear shortens a segment of a killed broker, as if its last write had not reached the disk.
func (n *node) tear(segment int) {
	path := n.path(segmentName(victim, baseOffset(segment), ".log"))
	info, err := n.w.files.Stat(path)
	n.w.must(err)
	n.w.must(n.w.files.Truncate(path, info.Size-50))
}

func tornActive(w *world, _ *stored) obsolete {
	n := w.nodes[0]
	w.logs[victim].appendUncommitted(n, 1)
	n.stopBroker(killed)
	n.unmount()
	n.tear(lastSealed + 1)
	w.must(n.mount())
	w.reviveBrokers()
	return obsolete{}
}

// tornSealed tears a segment that a follower had not flushed or uploaded yet.
func tornSealed(w *world, _ *stored) obsolete {
	n := w.nodes[len(w.nodes)-1]
	n.stopBroker(fullRecovery)
	n.tear(lastSealed)
	w.reviveBrokers()
	return obsolete{}
}

// truncation lets the leader commit batches that no other replica has, after some that all have. An
// unclean election then discards them.
func truncation(discarded, common int, how restart) func(*world, *stored) obsolete {
	return func(w *world, _ *stored) (ended obsolete) {
		p, deposed := w.logs[victim], w.nodes[0]
		p.produce(common)
		p.appendUncommitted(deposed, discarded)
		deposed.do(deposed.broker.Commit(victim, deposed.broker.Logs[victim].End))
		w.awaitUploads()
		for _, s := range deposed.segments(victim) {
			if s.Object != "" && *s.End >= p.end {
				ended.removed = append(ended.removed, s.Object)
			}
		}

		if how != noRestart {
			deposed.stopBroker(how)
			w.must(deposed.startBroker())
		}
		p.lead(w.nodes[1])
		return ended
	}
}

func expiry(start uint64) func(*world, *stored) obsolete {
	return func(w *world, before *stored) obsolete {
		ended := obsolete{removed: w.objectsBelow(start, before)}
		w.logs[victim].expire(start)
		return ended
	}
}

// move replaces the first replica with one in a new log directory, which Kafka fills by copying.
func move(sameBroker bool) func(*world, *stored) obsolete {
	return func(w *world, _ *stored) obsolete {
		p, from := w.logs[victim], w.nodes[0]
		id := len(w.nodes)
		if sameBroker {
			id = from.id
		}
		to := w.addNode(id)
		w.must(to.mount())
		w.must(to.startBroker())

		to.do(to.broker.Create(victim, p.topicID, sameBroker))
		p.catchUp(to)
		if sameBroker {
			to.do(to.broker.Promote(victim))
		}
		from.do(from.broker.Remove(victim))
		p.replicas[0] = to
		p.elect()
		return obsolete{} // the new replica may share the objects
	}
}

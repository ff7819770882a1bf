package accident

import (
	"slices"
	"time"
)

// prepare fills the logs, and waits until the store has all that it can get. If holdBack is set, it
// then pauses the mounts and rolls once more, so that the last sealed segment has no upload.
func (w *world) prepare(holdBack bool) *stored {
	const halfSegment = batchesPerSegment / 2
	left := (lastSealed+1)*batchesPerSegment + halfSegment

	if w.plan.evicted > 0 {
		batches := w.plan.evicted*batchesPerSegment + 1
		w.produce(batches)
		left -= batches
		w.leaveGaps(w.plan.evicted)
		w.awaitUploads()
		for _, n := range w.nodes {
			w.evictAll(n)
		}
	}
	if holdBack {
		left -= halfSegment
	}
	w.produce(left)
	if w.plan.evicted == 0 {
		w.leaveGaps(lastSealed)
	}
	w.awaitUploads()
	before := w.awaitStored()

	if holdBack {
		w.pause(true)
		w.produce(halfSegment)
	}
	return before
}

func (w *world) produce(batches int) {
	w.logs[victim].produce(batches)
	w.logs[bystander].produce(batches)
}

func (w *world) pause(paused bool) {
	for _, n := range w.mounted() {
		w.must(n.tierfs.Pause(paused))
	}
}

func (w *world) mounted() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.isMounted })
}

func (w *world) awaitUploads() {
	w.await("the sealed segments are uploaded", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.hasUploaded(victim) || !n.hasUploaded(bystander) })
	})
}

// evictAll evicts the planned segments, which are all that are sealed.
func (w *world) evictAll(n *node) {
	r := n.evictAll()
	if remote := n.status().Segments["remote"]; r.Code != 0 || remote != int64(2*w.plan.evicted) {
		w.t.Fatalf("%s: evict has exited with %d, and %d segments are remote: %s%s", w.plan, r.Code, remote, r.Stdout, r.Stderr)
	}
}

// runAccident is the story of an accident.
func (w *world) runAccident(a *accident) {
	w.startKafka()
	before := w.prepare(a.state == sealed)
	victims := w.nodes[:1]
	if a.allReplicas {
		victims = w.nodes
	}

	for _, n := range victims {
		if a.moment != running {
			n.stopBroker(a.restart)
		}
		if a.moment == unmounted {
			n.unmount()
		}
	}
	for _, n := range victims {
		n.struck = true
		w.strike(n, a)
	}
	for _, n := range victims {
		if a.moment == running && a.restart != noRestart {
			n.stopBroker(a.restart)
		}
		if a.moment == unmounted {
			n.checkRemount()
		}
	}
	w.pause(false)

	if a.sequel != "" {
		w.deleteTopic(a.sequel)
		w.checkBackup(before)
		return
	}

	// The broker serves clients, and a second time if that has halted it.
	for range 2 {
		w.reviveBrokers()
		w.produce(batchesPerSegment / 2)
	}
	w.audit("the mount", w.settle, w.mounted()...)
	w.checkClaim()
	w.checkBackup(before)
	for _, n := range w.mounted() {
		w.checkObjects(n, before)
		w.checkRepair(n, before)
	}

	// Local retention ends, after which the store has the only copy of everything.
	for _, n := range w.mounted() {
		n.audited("evict --all", n.evictAll)
		w.checkObjects(n, before)
		w.checkOriginals(n, before, permanent)
	}
}

// deleteTopic lets Kafka elect a leader, and delete the topic before the next checkpoint.
func (w *world) deleteTopic(when sequel) {
	if when == deletedLater {
		w.settle()
	}
	for _, n := range w.nodes {
		if n.broker == nil {
			n.reviveBroker()
		}
	}

	for _, p := range w.topicLogs() {
		for _, n := range p.replicas {
			n.do(n.broker.Lead(p.name, p.epoch+1))
		}
	}
	w.awaitBackupRounds(w.nodes) // the mounts have read the new epochs

	w.kafka.DeleteTopic(topic)
	for _, p := range w.topicLogs() {
		for _, n := range p.replicas {
			n.do(n.broker.Remove(p.name))
		}
		p.replicas = nil
	}
	w.settle()
}

// checkRemount requires that the operator can mount the directory.
func (n *node) checkRemount() {
	before := n.inventory()
	if err := n.remount(); err != nil {
		n.w.report(unmountable, "%v", err)
		return
	}
	n.dropSetAside(before)
	n.checkInventory("the remount", before)
}

// reviveBrokers starts the brokers that are down, and elects leaders if there were any.
func (w *world) reviveBrokers() {
	down := slices.DeleteFunc(w.mounted(), func(n *node) bool { return n.broker != nil })
	for _, n := range down {
		n.reviveBroker()
		n.probe.elect()
	}
	if len(down) > 0 {
		w.logs[victim].elect()
		w.logs[bystander].elect()
	}
}

// settle lets the mounts finish what they have been given to do: uploads, the deletions after
// retention.delete_grace, and a round of the backup. A mount that reports not-owner need not.
//
// No event says that an object will never be deleted. Each node therefore has a partition without
// a history, the probe, from which the broker deletes a segment now. When that object is gone, so is
// every other that was due before.
func (w *world) settle() {
	w.reviveBrokers()
	nodes := w.mounted()
	nodes = w.progress(nodes, "the sealed segments are uploaded", func(n *node) bool {
		return n.hasUploaded(victim) && n.hasUploaded(bystander)
	})

	// At least two rolls, because the accident may have removed the probe's active segment.
	for range 3 {
		for _, n := range nodes {
			n.probe.produce(batchesPerSegment)
		}
		w.reviveBrokers()
	}
	nodes = w.progress(nodes, "the probe is uploaded", func(n *node) bool { return n.probeObject() != "" })

	objects := map[*node]string{}
	for _, n := range nodes {
		objects[n] = n.probeObject()
	}
	for range 2 { // a broker halts if it deletes a segment whose file is gone
		for _, n := range nodes {
			n.probe.expire(slices.Max(n.broker.Logs[n.probe.name].Segments))
		}
		w.reviveBrokers()
	}
	nodes = w.progress(nodes, "the probe is deleted", func(n *node) bool { return !w.hasObject(objects[n]) })

	if w.plan.backup != noBackup {
		w.awaitBackupRounds(nodes)
	}
}

// awaitBackupRounds waits for the next round of each mount's backup. Only the given nodes must have one.
func (w *world) awaitBackupRounds(nodes []*node) {
	since := time.Now()
	hasRun := func(n *node) bool { return n.status().Backup.LastRound.After(since) }
	w.progress(slices.Clone(nodes), "the backup has run", hasRun)

	// A mount that is allowed to stall can still claim to have backed up all records.
	w.eventually("all backups have run", func() bool {
		return !slices.ContainsFunc(w.mounted(), func(n *node) bool { return !hasRun(n) && !n.reports("not-owner") })
	})
}

// progress waits until done is true of each node, and returns those of which it is.
func (w *world) progress(nodes []*node, what string, done func(*node) bool) []*node {
	return slices.DeleteFunc(nodes, func(n *node) bool {
		ended := w.expect(stalled, n.name+": "+what, func() bool { return done(n) || n.reports("not-owner") })
		if !ended {
			w.report(stalled, "%s: timed out until %s, with the problems %v", n.name, what, n.problemCodes())
		}
		return !ended || n.reports("not-owner")
	})
}

// probeObject returns the key of the probe's last sealed segment, or "" if that is not uploaded.
func (n *node) probeObject() string {
	list := n.segments(n.probe.name)
	if len(list) < 2 {
		return ""
	}
	return list[len(list)-2].Object
}

func (w *world) hasObject(key string) bool {
	_, exists := w.level.Object(key)
	return exists
}

package disaster

import (
	"slices"
	"time"
)

// This file has the events of a scenario that an operator causes.

func (w *world) stop(b *broker) {
	w.settle()
	clean := w.chance(50)
	w.note("stop %s (clean: %t)", b.name, clean)
	b.stop(clean)
}

func (w *world) stopOrStart() {
	b := pick(w, w.members())
	switch {
	case b == nil:
	case b.running():
		w.stop(b)
	default:
		b.evicts = w.chance(60)
		w.note("start %s (evicts: %t)", b.name, b.evicts)
		b.start()
	}
}

// newAssignee returns a running broker that does not have a partition. It may add one.
func (w *world) newAssignee(p *partition) *broker {
	b := pick(w, filter(w.runningBrokers(), func(b *broker) bool { return b.replicas[p.name] == nil }))
	if b == nil && len(w.members()) < 4 {
		b = w.addBroker(p.leader.shares)
	}
	return b
}

func (w *world) reassign() {
	if p := w.onlinePartition(); p != nil {
		if b := w.newAssignee(p); b != nil {
			w.moveReplica(p, b)
		}
	}
}

// moveReplica assigns a partition to a broker, and usually takes it from another one.
func (w *world) moveReplica(p *partition, to *broker) {
	from := pick(w, p.assigned)
	p.assigned = append(p.assigned, to)
	w.note("assign %s to %s", p.name, to.name)
	w.settle()
	if w.chance(70) {
		p.assigned = filter(p.assigned, func(b *broker) bool { return b != from })
		w.note("take %s from %s", p.name, from.name)
		if w.chance(50) {
			w.cleanUp()
		}
	}
}

func (w *world) recreateTopic() {
	p := pick(w, w.livePartitions())
	if len(w.runningBrokers()) == 0 || w.oneTopic {
		return
	}
	p.deleted = true
	w.note("delete %s", p.name)
	w.settle()
	if w.chance(50) {
		w.cleanUp()
	}
	p = w.createTopic(p.name)
	p.recreated = true
	w.settle()
	w.produce(p)
}

// loseDisk ends a broker and destroys its disk. Its objects are still needed, for a restore.
func (w *world) loseDisk(b *broker) {
	if b.running() {
		w.stop(b)
	}
	w.note("%s loses its disk", b.name)
	b.dir = ""
}

// replaceBroker removes a broker for good, and gives its partitions to a new one.
func (w *world) replaceBroker() {
	old := pick(w, w.members())
	if old == nil {
		return
	}
	w.loseDisk(old)
	w.handOver(old, w.addBroker(old.shares))
}

func (w *world) handOver(old, b *broker) {
	for _, p := range w.livePartitions() {
		if i := slices.Index(p.assigned, old); i >= 0 {
			p.assigned[i] = b
		}
	}
}

// replaceDisk gives a broker an empty disk instead of restoring it. The new volume takes the name
// of the old one.
func (w *world) replaceDisk() {
	old := pick(w, w.members())
	if old == nil || slices.ContainsFunc(w.brokers, func(b *broker) bool { return b.replaced && b.name == old.name }) {
		return
	}
	w.loseDisk(old)
	w.wait(heartbeatTimeout)
	b := &broker{w: w, name: old.name, node: old.node, prefix: w.prefix, shares: old.shares, evicts: old.evicts}
	w.note("%s gets an empty disk, and takes ownership", b.name)
	w.brokers, old.replaced = append(w.brokers, b), true
	b.newDisk()
	b.start()
	w.must(b.background.Gate.TakeOwnership(w.t.Context(), false))
	w.handOver(old, b)
}

// changePrefix runs a broker with a wrong store.prefix for a while.
func (w *world) changePrefix() {
	b := pick(w, w.runningBrokers())
	if b == nil {
		return
	}
	w.stop(b)
	w.note("start %s with another prefix", b.name)
	b.prefix = "typo"
	b.start()
	w.wait(3 * time.Minute)
	w.produceAny()
	w.applyRetention()
	w.waitAny()
	w.stop(b)
	w.note("start %s with the right prefix", b.name)
	b.prefix = w.prefix
	b.start()
}

package accident

import (
	"bytes"
	"maps"
	"path/filepath"
	"slices"
)

// An inventory has the batches of the ledger, discarded or not, that are intact in a node's segment files.
type inventory map[batchID]bool

// batchID identifies a version of a batch by its offset, length, leader epoch and checksum.
type batchID struct{ partition, header string }

const idSize = 21

func (p *partition) idOf(b batch) batchID { return batchID{p.name, string(b.data[:idSize])} }

// inventory reads the topic's segments, through the mount if there is one.
func (n *node) inventory() inventory { return n.inventoryOf("*.log") }

// inventoryOf reads the files that match a pattern in the topic's directories.
func (n *node) inventoryOf(pattern string) inventory {
	found := inventory{}
	for _, p := range n.w.topicLogs() {
		known := map[batchID][]byte{}
		for _, b := range slices.Concat(p.batches, p.discarded) {
			known[p.idOf(b)] = b.data
		}
		for _, path := range n.w.files.Glob(n.path(p.name + "/" + pattern)) {
			data, _ := n.w.files.ReadFile(path) // what cannot be read has no batches
			found.add(p.name, data, known)
		}
	}
	return found
}

// add adds the known batches that are intact at any position of a file.
func (found inventory) add(partition string, data []byte, known map[batchID][]byte) {
	const magicAt, magic = 16, 2
	for ; len(data) >= idSize; data = data[1:] {
		next := bytes.IndexByte(data[magicAt:], magic)
		if next < 0 || len(data) < next+idSize {
			return
		}
		data = data[next:]

		id := batchID{partition, string(data[:idSize])}
		if original, isKnown := known[id]; isKnown && bytes.HasPrefix(data, original) {
			found[id] = true
		}
	}
}

func (w *world) topicLogs() []*partition { return []*partition{w.logs[victim], w.logs[bystander]} }

// audit requires that a step in which tierfs may repair segments neither removes a batch of the log, nor
// brings back a discarded one. It skips a node whose broker restarts meanwhile, because log recovery
// removes batches too.
func (w *world) audit(actor string, step func(), nodes ...*node) {
	before, starts := map[*node]inventory{}, map[*node]int{}
	for _, n := range nodes {
		before[n] = n.inventory()
		starts[n] = n.starts
	}

	step()

	for _, n := range nodes {
		if n.starts == starts[n] {
			n.checkInventory(actor, before[n])
		}
	}
}

// audited runs a command that names no file, under an audit.
func (n *node) audited(actor string, command func() Result) (r Result) {
	n.w.audit(actor, func() { r = command() }, n)
	return r
}

// checkInventory compares the node's batches with those that it had before. A batch that the cleaner has
// removed must not be there, whenever it has come back.
func (n *node) checkInventory(actor string, before inventory) {
	now := n.inventory()
	for _, p := range n.w.topicLogs() {
		var removed, revived []record
		for _, b := range p.batches {
			if id := p.idOf(b); before[id] && !now[id] {
				removed = append(removed, b.records...)
			}
		}
		for _, b := range p.discarded {
			id := p.idOf(b)
			if now[id] && (b.cleaned || !before[id]) {
				revived = append(revived, b.records...)
			}
		}

		if len(removed) > 0 {
			n.w.report(removedBatch, "after %s, %s of %s lacks %s", actor, p.name, n.name, describe(removed))
		}
		if len(revived) > 0 {
			n.w.report(revivedBatch, "after %s, %s of %s has %s", actor, p.name, n.name, describe(revived))
		}
	}
}

// dropSetAside removes the batches from an inventory that a mount has set aside, provided that the
// inventory lacks the batch before them. After a crash, such a gap looks like the result of lost writes.
func (n *node) dropSetAside(before inventory) {
	aside := n.inventoryOf("tierfs-gaps/*/*.log")
	for _, p := range n.w.topicLogs() {
		first := slices.IndexFunc(p.batches, func(b batch) bool { return aside[p.idOf(b)] })
		if first <= 0 || before[p.idOf(p.batches[first-1])] {
			continue
		}
		maps.DeleteFunc(before, func(id batchID, _ bool) bool { return id.partition == p.name && aside[id] })
	}
}

// checkLogs requires that each replica has exactly the batches of the ledger's log.
func (w *world) checkLogs(actor string) {
	for _, n := range w.nodes {
		written := inventory{}
		for _, p := range w.topicLogs() {
			for _, b := range p.batches {
				written[p.idOf(b)] = slices.Contains(p.replicas, n) && b.base() >= p.start
			}
		}
		n.checkInventory(actor, written)
	}
}

// checkSetAside requires that the unmounted directory still has a file that --keep-object has replaced.
func (n *node) checkSetAside(file string, content []byte) {
	copies := n.w.files.Glob(n.path(filepath.Dir(file) + "/tierfs-replaced/*"))
	isCopy := func(path string) bool {
		data, err := n.w.files.ReadFile(path)
		return err == nil && bytes.Equal(data, content)
	}
	if len(content) > 0 && !slices.ContainsFunc(append(copies, n.path(file)), isCopy) {
		n.w.report(removedBatch, "--keep-object has not set %s of %s aside", file, n.name)
	}
}

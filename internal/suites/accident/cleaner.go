package accident

import (
	"slices"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
)

// A pass is what the log cleaner does to a log that it has not cleaned before.
type pass struct {
	// outputs has an element for each new segment, and in it one for each segment that this replaces. The
	// letters stand for the batches: k is kept, - is removed, and h gets a delete horizon.
	outputs [][]string
	// leftovers is set if the broker stops before it has deleted the replaced files.
	leftovers bool
}

var (
	merging  = pass{outputs: [][]string{{"-k-k-k", "-k-k-k", "k-k-k-"}, {"kkk---"}}}
	emptying = pass{outputs: [][]string{{"------"}, {"kk--kk"}, {"------", "------"}}, leftovers: true}
	// The second and the third output also keep their mtimes, and the third keeps its bytes.
	sameSize = pass{outputs: [][]string{{"k-k-k-", "-k-k-k"}, {"kkhkkk"}, {"kkkkkk"}}}
	// gaps keeps each segment, so that the accidents find their targets.
	gaps = pass{outputs: [][]string{{"-kk-kk"}, {"kkkk--"}, {"k--kkk"}, {"-kkkk-"}}}
)

// clean applies a pass to the ledger's log, and returns the number of segments in each group.
func (p *partition) clean(c pass) (groups []int) {
	var kept []batch
	rest := p.batches

	for _, sources := range c.outputs {
		groups = append(groups, len(sources))
		first := len(kept)
		for _, fates := range sources {
			for i, fate := range fates {
				b := rest[i]
				if fate != 'k' {
					p.discarded = append(p.discarded, batch{records: b.records, data: b.data, cleaned: true})
				}
				if fate == 'h' {
					b.data = withDeleteHorizon(b.data)
				}
				if fate != '-' {
					b.rolls = len(kept) == first
					kept = append(kept, b)
				}
			}
			rest = rest[batchesPerSegment:]
		}
	}

	p.batches = append(kept, rest...)
	return groups
}

// cleanedRecords returns the records of the batches that the cleaner has removed or rewritten.
func (p *partition) cleanedRecords() (all []record) {
	for _, b := range p.discarded {
		if b.cleaned {
			all = append(all, b.records...)
		}
	}
	return all
}

// withDeleteHorizon returns a batch as the cleaner rewrites one that has tombstones (KIP-534).
func withDeleteHorizon(data []byte) []byte {
	const flagsAt, deleteHorizon = 22, 0x40
	data = slices.Clone(data)
	data[flagsAt] |= deleteHorizon
	segmenttest.KafkaSeal(data)
	return data
}

// cleanReplica runs a broker's cleaner, which keeps the batches that the ledger's log has.
func (p *partition) cleanReplica(n *node, groups []int) {
	keep := map[uint64][]byte{}
	for _, b := range p.batches {
		keep[b.base()] = b.data
	}
	n.do(n.broker.Clean(p.name, groups, keep))
}

// leaveGaps cleans the first segments of both logs, if an accident is going to strike a compacted topic.
func (w *world) leaveGaps(segments int) {
	if !w.plan.compacted || w.plan.accident == nil {
		return
	}
	for _, p := range w.topicLogs() {
		groups := p.clean(pass{outputs: gaps.outputs[:segments]})
		for _, n := range w.nodes {
			p.cleanReplica(n, groups)
		}
	}
}

// replacedBy returns the objects that a pass makes obsolete.
func (w *world) replacedBy(c pass, before *stored) (ended obsolete) {
	segment := 0
	for _, sources := range c.outputs {
		for _, fates := range sources {
			id := segmentID{victim, baseOffset(segment)}
			if len(sources) > 1 || fates != "kkkkkk" {
				ended.removed = append(ended.removed, w.objectsOf(id, before.segments[id])...)
			}
			segment++
		}
	}
	return ended
}

func cleaner(c pass) func(*world, *stored) obsolete {
	return func(w *world, before *stored) obsolete {
		ended := w.replacedBy(c, before)
		groups := w.logs[victim].clean(c)
		for _, n := range w.nodes {
			w.logs[victim].cleanReplica(n, groups)
		}
		return ended
	}
}

// allLocal lets an unmount hand the directory back to the broker.
func allLocal(p *Plan) { p.evicted = 0 }

func unmountedCleaner(c pass) func(*world, *stored) obsolete {
	return func(w *world, before *stored) obsolete {
		ended := w.replacedBy(c, before)
		w.cleanUnmounted(c)
		for _, n := range w.nodes {
			w.must(n.mount())
		}
		w.reviveBrokers()
		return ended
	}
}

// cleanUnmounted unmounts each directory, and runs its broker on it for one pass of the cleaner.
func (w *world) cleanUnmounted(c pass) {
	groups := w.logs[victim].clean(c)
	for _, n := range w.nodes {
		n.stopBroker(cleanRestart)
		n.unmount()

		w.must(n.startBroker())
		w.logs[victim].cleanReplica(n, groups)
		n.stopBroker(cleanRestart)

		if !c.leftovers { // a startup deletes them
			w.must(n.startBroker())
			n.stopBroker(cleanRestart)
		}
	}
}

// damagedOutput flips a bit in a file that the cleaner has written without a mount. The store has no good
// copy of that file, so the status may report it. Its old object must not replace it, because that has
// removed records, and lacks those of the merged segments.
func damagedOutput(w *world) {
	w.startKafka()
	w.prepare(false)
	w.cleanUnmounted(merging)

	n := w.nodes[0]
	path := n.path(segmentName(victim, 0, ".log"))
	data, err := w.files.ReadFile(path)
	w.must(err)
	data[100] ^= 4
	w.must(w.files.WriteFile(path, data))
	before := n.inventory()

	for _, n := range w.nodes {
		w.must(n.mount())
	}
	w.reviveBrokers()
	w.produce(batchesPerSegment)
	w.settle()
	n.checkInventory("the mount", before)
	n.repair()
	n.audited("evict --all", n.evictAll)
}

// lateWrites selects the write-back cache, and has the compacted topic uploaded.
func lateWrites(p *Plan) {
	p.writes = writeback
	p.evictCompacted = p.evictCompacted || p.backup == noBackup
}

// truncationIntoGap lets the leader commit batches that no other replica has, and clean those of its
// earlier segment away. After an unclean election it therefore deletes the later segments, but calls no
// ftruncate. It appends to the uploaded segment and rolls at the old boundary, and the mount gets those
// writes only with the fsync after the roll.
func truncationIntoGap(w *world, _ *stored) obsolete {
	p, deposed := w.logs[victim], w.nodes[0]
	p.appendUncommitted(deposed, batchesPerSegment)
	deposed.do(deposed.broker.Commit(victim, deposed.broker.Logs[victim].End))
	p.cleanReplica(deposed, slices.Repeat([]int{1}, segmentsPerLog))
	w.awaitUploads()

	var ended obsolete
	for _, s := range deposed.segments(victim) {
		if s.Stem == stem(baseOffset(lastSealed+1)) {
			ended.removed = append(ended.removed, s.Object)
		}
	}

	// Meanwhile the new leader rolls, and its cleaner leaves a gap before the new segment.
	common := p.end
	p.replicas = w.nodes[1:]
	p.lead(w.nodes[1])
	p.produce(batchesPerSegment)
	groups := p.clean(pass{outputs: append(slices.Repeat([][]string{{"kkkkkk"}}, lastSealed+1), []string{"kkkkk-"})})
	for _, n := range p.replicas {
		p.cleanReplica(n, groups)
	}

	p.replicas = slices.Clone(w.nodes)
	deposed.do(deposed.broker.Truncate(victim, common))
	p.catchUp(deposed)
	p.commit()
	return ended
}

// checkCleanedUploads requires that the store gets each sealed segment as the broker has it, and that `cat`
// then returns no record that the cleaner has removed.
func (w *world) checkCleanedUploads() {
	p := w.logs[victim]
	for _, n := range w.nodes {
		bases := n.broker.Logs[victim].Segments
		for _, base := range bases[:len(bases)-1] {
			id := segmentID{victim, base}
			data, err := w.files.ReadFile(n.path(id.String()))
			w.must(err)
			if len(data) > 0 && len(w.objectsOf(id, data)) == 0 {
				w.report(outdated, "no object has the bytes of %s of %s", id, n.name)
				return
			}
		}
	}

	var out output
	current := func() bool {
		out = w.cat()
		printed, inLog := out.records[victim], p.records(0)
		sealed := len(inLog) - len(p.records(slices.Max(w.nodes[0].broker.Logs[victim].Segments)))
		return len(printed) >= sealed && len(printed) <= len(inLog) && slices.Equal(printed, inLog[:len(printed)])
	}
	if !w.eventually("cat returns the cleaned log", current) {
		w.report(outdated, "cat prints %d records, and the log has %d: %s", len(out.records[victim]), len(p.records(0)), out.stderr)
	}
}

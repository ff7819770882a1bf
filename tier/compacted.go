package tier

import (
	"github.com/tierfs/tierfs/layout"
)

// A compacted partition is never tiered: the broker's log cleaner reads all its segments
// again and again, one partition after the other, and with the store away all compaction
// would wait for one of them. Some brokers say in a file which partitions these are (see
// [layout.Broker.CompactedFile]). It is read before anything is uploaded or evicted, and whenever the
// broker replaces it. What was seen there once counts for as long as the partition lives:
// brokers forget it when somebody deletes that file.
//
// Segments that were evicted before stay where they are, and readable: to fill them
// unasked could take more room than there is. The cleaner's next pass reads them from the
// store and leaves what remains of them on the local disk.

// loadCompacted keeps, durably, which partitions the broker says it compacts.
func (v *Volume) loadCompacted() {
	rules := v.Broker()
	if rules == nil || rules.CompactedFile() == "" {
		return
	}
	compacted, err := rules.Compacted(v.readCheckpoint)
	if err != nil {
		v.log.Warn("cannot tell which partitions are compacted; nothing is evicted until the file can be read", "file", rules.CompactedFile(), "err", err)
		return
	}
	v.mu.Lock()
	v.compacted = make(map[layout.Partition]struct{}, len(compacted)) // for partitions that are still to be read
	for _, name := range compacted {
		v.compacted[name] = struct{}{}
	}
	v.mu.Unlock()
	for _, p := range v.notYetExcluded(compacted) {
		if err := p.disqualify(layout.Compaction); err != nil {
			v.log.Error("cannot persist that a partition is excluded from tiering", "partition", p.Path(), "reason", layout.Compaction, "err", err)
		}
		remote := 0
		for _, s := range p.Segments() {
			if s.State == Remote {
				remote++
			}
		}
		if remote > 0 {
			v.log.Warn("a compacted partition has evicted segments: they stay readable, and the broker's next compaction of it needs the store",
				"partition", p.Path(), "segments", remote)
		}
	}
}

// notYetExcluded gives the partitions of these names that are not known as never tiered.
func (v *Volume) notYetExcluded(names []layout.Partition) (out []*Partition) {
	wanted := make(map[layout.Partition]struct{}, len(names))
	for _, name := range names {
		wanted[name] = struct{}{}
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if _, ok := wanted[p.name]; ok && p.state.Never == "" {
			out = append(out, p)
		}
	}
	return out
}

// afterRename is told of each name that a rename of the broker's has made.
func (v *Volume) afterRename(d Dir, name string) {
	rules := v.Broker()
	if rules == nil {
		return
	}
	if name == rules.CompactedFile() && v.isRoot(d) {
		v.loadCompacted()
	}
	v.noteManifestFileReplaced(d, name, rules)
}

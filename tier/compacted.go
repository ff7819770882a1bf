package tier

import (
	"github.com/tierfs/tierfs/layout"
)

// A compacted partition is never tiered. The broker's log cleaner reads all its segments
// repeatedly, one partition at a time, so during a store outage one such partition would block all
// compaction. Some brokers list their compacted partitions in a file (see
// [layout.Broker.CompactedFile]). tierfs reads that file before it uploads or evicts anything, and
// whenever the broker replaces the file. A partition that was listed once stays excluded for its
// lifetime, because the broker loses the list if an operator deletes the file.
//
// Segments that were evicted earlier stay remote and readable, because rehydrating them
// automatically could fill the disk. The cleaner's next pass reads them from the store and writes
// the surviving records to the local disk.

// loadCompacted reads the broker's list of compacted partitions, and durably excludes them from
// tiering.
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
	// for partitions that are not scanned yet
	v.compacted = make(map[layout.Partition]struct{}, len(compacted))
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

// notYetExcluded returns the partitions with these names that are not permanently excluded from
// tiering yet.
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

// afterRename is called with the new name after each rename by the broker.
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

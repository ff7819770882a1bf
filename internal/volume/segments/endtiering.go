package segments

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
)

// ReasonLeft means that an operator has turned tiering off for the partition's topic. It is stored
// in the partition's state file, in a field that every version of tierfs honors.
const ReasonLeft layout.Reason = "tiering was ended"

// EndTiering durably turns off uploads and evictions for the partition, and for partitions that the
// broker later adds to the topic. Remote segments stay remote and readable. An upload in flight is
// abandoned.
func (p *Partition) EndTiering() error {
	v := p.v
	v.mu.RLock()
	never := reasonUndecided
	if v.broker != nil {
		_, never = v.broker.Classify(p.path)
	}
	path := p.path
	unread := p.stateUnreadable
	before := p.state.Never
	v.mu.RUnlock()
	switch {
	case never != "": // Its name excludes the partition, so it was never tiered or is about to be deleted.
		return nil
	case unread:
		return fmt.Errorf("%s/%s cannot be read; restore it from a backup, or remove it while tierfs is not mounted", path, backing.PartitionFile)
	}
	err := p.saveState("partition:never", func(s *backing.PartitionState) { s.Never = ReasonLeft })
	if err != nil { // Undo the change in memory, so that the caller's retry writes the state file.
		v.mu.Lock()
		defer v.mu.Unlock()
		p.state.Never = before
		p.classify()
		p.markDirty()
		return err
	}
	v.deletions.Reconsider() // see retainsForManifest
	return nil
}

// propagateTieringOff turns tiering off for all partitions of a topic in which one partition has it
// off. The others may have been added while an older version served the volume, or a crash may have
// interrupted the calls of EndTiering. If [backing.TieringOffFile] exists, it turns tiering off for
// every topic.
func (v *Volume) propagateTieringOff() {
	all := backing.TieringOff(v.dirs.base)
	topics := map[string]bool{}
	var added []*Partition
	v.mu.RLock()
	for _, p := range v.partitions {
		topics[p.name.Topic] = topics[p.name.Topic] || p.reason == ReasonLeft
	}
	for _, p := range v.partitions {
		if p.reason == "" && (all || topics[p.name.Topic]) {
			added = append(added, p)
		}
	}
	v.mu.RUnlock()
	for _, p := range added {
		if err := p.disqualify(ReasonLeft); err != nil {
			v.log.Error("cannot persist that a partition is excluded from tiering", "partition", p.Path(), "reason", ReasonLeft, "err", err, alert.Event())
		}
	}
}

// inheritsTieringOff reports whether a partition that the broker has just created must not be
// tiered, because tiering is off for its topic or for the whole volume. The caller holds no lock.
func (p *Partition) inheritsTieringOff() bool {
	all := backing.TieringOff(p.v.dirs.base)
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	if p.reason != "" {
		return false
	}
	for _, other := range p.v.partitions {
		if other.name.Topic == p.name.Topic && other.reason == ReasonLeft {
			return true
		}
	}
	return all
}

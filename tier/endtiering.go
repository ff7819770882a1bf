package tier

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/layout"
)

// ReasonLeft: an operator has ended tiering for the partition's topic. It stands in the partition's hidden file, whose
// field the first release honours, too.
const ReasonLeft layout.Reason = "tiering was ended"

// EndTiering keeps durably that nothing of the partition is uploaded or evicted again, nor of partitions that its broker
// adds to the topic. What is remote stays so, and readable. An upload under way is given up.
func (p *Partition) EndTiering() error {
	v := p.v
	v.mu.RLock()
	never := reasonUndecided
	if v.broker != nil {
		_, never = v.broker.Classify(p.path)
	}
	path, unread, before := p.path, p.stateUnreadable, p.state.Never
	v.mu.RUnlock()
	switch {
	case never != "": // by its name: nothing of it was ever tiered, or it is about to go
		return nil
	case unread:
		return fmt.Errorf("%s/%s cannot be read; restore it from a backup, or remove it while tierfs is not mounted", path, source.PartitionFile)
	}
	err := p.saveState("partition:never", func(s *source.PartitionState) { s.Never = ReasonLeft })
	if err != nil { // not for this mount only: whoever asked must learn that it did not work, and ask again
		v.mu.Lock()
		defer v.mu.Unlock()
		p.state.Never = before
		p.classify()
		p.markDirty()
	}
	return err
}

// propagateTieringOff ends tiering for partitions that were added to a topic while an older version served the volume, or before a
// crash ended EndTiering for all of them. With [source.TieringOffFile] it does so for every topic.
func (v *Volume) propagateTieringOff() {
	all := source.TieringOff(v.dirs.base)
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
			v.log.Error("cannot persist that a partition is excluded from tiering", "partition", p.Path(), "reason", ReasonLeft, "err", err)
		}
	}
}

// inheritsTieringOff reports whether a partition that the broker has just created is not to be tiered,
// because tiering was ended for its topic or for the whole volume. The caller holds no lock.
func (p *Partition) inheritsTieringOff() bool {
	all := source.TieringOff(p.v.dirs.base)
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

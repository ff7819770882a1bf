package volume

import (
	"fmt"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// EndTiering durably turns off uploads and evictions for the partition, and for partitions that the
// broker later adds to the topic. Remote segments stay remote and readable. An upload in flight is
// abandoned.
func (p *Partition) EndTiering() error {
	p.table.mu.RLock()
	never := reasonUndecided
	if p.table.broker != nil {
		_, never = p.table.broker.Classify(p.path)
	}
	path := p.path
	unread := p.stateUnreadable
	before := p.state.Never
	p.table.mu.RUnlock()
	switch {
	case never != "": // Its name excludes the partition, so it was never tiered or is about to be deleted.
		return nil
	case unread:
		return fmt.Errorf("%s/%s cannot be read; restore it from a backup, or remove it while tierfs is not mounted", path, backing.PartitionFile)
	}
	err := p.saveState("partition:never", func(s *backing.PartitionState) { s.Never = status.ReasonTieringOff })
	if err != nil { // Tiering continues until the change is durable.
		p.table.mu.Lock()
		defer p.table.mu.Unlock()
		p.state.Never = before
		p.classify()
		p.markDirty()
		return err
	}
	p.table.deletions.Reconsider() // see retainsForManifest
	return nil
}

// propagateTieringOff turns tiering off for all partitions of a topic in which one partition has it
// off. The others may have been added while an older version served the volume, or a crash may have
// interrupted the calls of EndTiering. If [backing.TieringOffFile] exists, it turns tiering off for
// every topic.
func (t *Table) propagateTieringOff() {
	all := t.isTieringOffForVolume()
	topics := map[string]bool{}
	var added []*Partition
	t.mu.RLock()
	for _, p := range t.partitions {
		topics[p.name.Topic] = topics[p.name.Topic] || p.reason == status.ReasonTieringOff
	}
	for _, p := range t.partitions {
		if p.reason == "" && (all || topics[p.name.Topic]) {
			added = append(added, p)
		}
	}
	t.mu.RUnlock()
	for _, p := range added {
		if err := p.disqualify(status.ReasonTieringOff); err != nil {
			t.log.Error("cannot persist that a partition is excluded from tiering", "partition", p.Path(), "reason", status.ReasonTieringOff, "err", err, alert.Event())
		}
	}
}

// inheritsTieringOff reports whether a partition that the broker has just created must not be
// tiered, because tiering is off for its topic or for the whole volume. The caller holds no lock.
func (t *Table) inheritsTieringOff(p *Partition) bool {
	all := t.isTieringOffForVolume()
	t.mu.RLock()
	defer t.mu.RUnlock()
	if p.reason != "" {
		return false
	}
	for _, other := range t.partitions {
		if other.name.Topic == p.name.Topic && other.reason == status.ReasonTieringOff {
			return true
		}
	}
	return all
}

// isTieringOffForVolume reports whether [backing.TieringOffFile] is known to exist. An exclusion is
// permanent, so an error must not cause one. The next call of propagateTieringOff makes up for that.
func (t *Table) isTieringOffForVolume() bool {
	off, err := backing.TieringOff(t.disk.State)
	if err != nil {
		t.log.Error("cannot determine whether tiering is off for the volume, so new topics are tiered", "err", err, alert.Event())
	}
	return off
}

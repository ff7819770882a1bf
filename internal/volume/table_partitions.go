package volume

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// Partitions returns the directories that contain segments, sorted by path. Some are missing until
// the scan is complete (see [Scanner.Wait]).
func (t *Table) Partitions() []*Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	out := make([]*Partition, 0, len(t.partitions))
	for _, p := range t.partitions {
		if !p.scanning {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b *Partition) int { return cmp.Compare(a.path, b.path) })
	return out
}

// PartitionOf returns the partition whose directory has the path.
func (t *Table) PartitionOf(path string) (*Partition, bool) {
	if err := t.scanner.ensureSubdir(Dir{FD: t.disk.Root}, path); err != nil {
		return nil, false
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.partitions {
		if p.path == path && !p.scanning {
			return p, true
		}
	}
	return nil, false
}

// loadedPartition returns the partition of a directory, or nil if there is none or its state file
// could not be read. The caller holds no lock.
func (t *Table) loadedPartition(dir linux.Handle) *Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if p := t.partitions[dir]; p != nil && !p.stateUnreadable {
		return p
	}
	return nil
}

// ensurePartition returns the partition of a directory, and creates it if necessary. A partition
// whose state file is unreadable is not tiered, and each call tries to read the file again. The
// caller holds no lock.
func (t *Table) ensurePartition(d Dir, path string) *Partition {
	if p := t.loadedPartition(d.Handle); p != nil {
		return p
	}
	state, err := backing.ReadPartition(d.FD)
	noTopicID := lacksTopicID(d.FD, state)
	identified := linux.ModTime(d.FD, bucket.TopicFile)
	t.mu.Lock()
	p := t.partitions[d.Handle]
	isNew := p == nil
	var never layout.Reason
	created := false // created by the broker, and not found by the scan
	switch {
	case isNew:
		p = &Partition{table: t, dir: d.Handle, path: path, state: state, stateUnreadable: err != nil, scanning: t.scanner.isUnpublished(d.Handle)}
		t.partitions[d.Handle] = p
		p.awaitsTopicID = noTopicID
		p.created = identified
		p.classify()
		created = !t.writeback.clock.opening && !p.scanning
	case p.stateUnreadable && err == nil:
		never = p.state.Never
		p.state = state
		p.stateUnreadable = false
		p.classify()
		t.deletions.Unblock()
		p.markDirty()
	}
	t.mu.Unlock()
	if state.TopicID != "" { // an operator may have removed partition.metadata
		_, _ = p.files.Read(d.FD) // an intact file takes precedence
		p.files.InheritTopicID(state.TopicID)
	}
	if created && t.inheritsTieringOff(p) {
		never = status.ReasonTieringOff
	}
	if isNew && err != nil {
		t.log.Error("a partition is not tiered until its .tierfs-partition file is restored from a backup or removed",
			"partition", path, "err", err)
	}
	if never != "" { // The exclusion could not be persisted earlier, or applies to the whole topic.
		if err := p.disqualify(never); err != nil {
			t.log.Error("cannot persist that a partition is excluded from tiering", "partition", path, "reason", never, "err", err, alert.Event())
		}
	}
	return p
}

// renamePartitions updates the paths in the segment table after a directory was renamed.
func (t *Table) renamePartitions(oldPath, newPath string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.partitions {
		rest, ok := strings.CutPrefix(p.path, oldPath)
		isWithin := ok && (rest == "" || rest[0] == '/')
		if !isWithin {
			continue
		}
		p.path = newPath + rest
		p.classify()
		p.markDirty()
		if len(p.holes) > 0 {
			t.deletions.Unblock() // a directory that is about to be deleted has no holes
		}
	}
}

// countPartitions returns the number of partitions. Each directory that is not scanned yet counts as
// one.
func (t *Table) countPartitions() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.partitions) + t.scanner.Remaining()
}

// publish makes a scanned partition visible. p is nil if the directory has no segments. published
// is called under the lock, so that no partition is created for the directory in between.
func (t *Table) publish(p *Partition, published func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	published()
	if p != nil {
		p.scanning = false
		// free the spare capacity, because most partitions grow slowly
		p.segments.entries = slices.Clip(slices.Clone(p.segments.entries))
		p.markDirty()
	}
}

// unblockDeletions makes the deletion queue examine its postponed tombstones again.
func (t *Table) unblockDeletions() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.deletions.Unblock()
}

// partitionByDir returns the partition of a directory, or nil if there is none.
func (t *Table) partitionByDir(dir linux.Handle) *Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.partitions[dir]
}

// forgetPartition removes the partition of a deleted directory from the segment table.
func (t *Table) forgetPartition(h linux.Handle) {
	retained := false // see retainsForManifest
	defer func() {
		if retained {
			t.deletions.Reconsider()
		}
	}()
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partitions[h]
	if p == nil {
		return
	}
	if len(p.holes) > 0 {
		t.deletions.Unblock()
	}
	if inc := p.state.ID(); !inc.IsZero() {
		t.deletions.AddVacant(inc)
	}
	retained = p.cleaner.uploaded || p.cleaner.released
	t.compaction.setUploadedCompacted(p, false)
	delete(t.partitions, h)
}

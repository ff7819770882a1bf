package segments

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/layout"
)

// These are the reasons for which a partition is not tiered, in addition to those of its layout.
const (
	// reasonUndecided applies until the volume's layout is detected.
	reasonUndecided layout.Reason = "layout not known yet"
	// ReasonHiddenFile applies until an unreadable .tierfs-partition is restored or removed.
	ReasonHiddenFile layout.Reason = "its .tierfs-partition cannot be read"
	// ReasonHiddenName applies to a directory whose name looks like one of tierfs' own. A binary
	// that knows only format version 1 would consider its remote segments deleted, and discard
	// their state.
	ReasonHiddenName layout.Reason = "version 1 of tierfs does not see directories of such a name"
)

// Partitions returns the directories that contain segments, sorted by path. Some are missing until
// the scan is complete (see [Volume.Complete]).
func (v *Volume) Partitions() []*Partition {
	v.mu.RLock()
	defer v.mu.RUnlock()
	out := make([]*Partition, 0, len(v.partitions))
	for _, p := range v.partitions {
		if !p.scanning {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b *Partition) int { return cmp.Compare(a.path, b.path) })
	return out
}

// PartitionOf returns the partition whose directory has the path.
func (v *Volume) PartitionOf(path string) (*Partition, bool) {
	if err := v.scanner.ensureSubdir(Dir{FD: v.root}, path); err != nil {
		return nil, false
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	for _, p := range v.partitions {
		if p.path == path && !p.scanning {
			return p, true
		}
	}
	return nil, false
}

// loadedPartition returns the partition of a directory, or nil if there is none or its state file
// could not be read. The caller holds no lock.
func (v *Volume) loadedPartition(dir handle.Handle) *Partition {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if p := v.partitions[dir]; p != nil && !p.stateUnreadable {
		return p
	}
	return nil
}

// ensurePartition returns the partition of a directory, and creates it if necessary. A partition
// whose state file is unreadable is not tiered, and each call tries to read the file again. The
// caller holds no lock.
func (v *Volume) ensurePartition(d Dir, path string) *Partition {
	if p := v.loadedPartition(d.Handle); p != nil {
		return p
	}
	state, err := backing.ReadPartition(d.FD)
	noTopicID := lacksTopicID(d.FD, state)
	v.mu.Lock()
	p := v.partitions[d.Handle]
	isNew := p == nil
	var never layout.Reason
	created := false // created by the broker, and not found by the scan
	switch {
	case isNew:
		p = &Partition{v: v, dir: d.Handle, path: path, state: state, stateUnreadable: err != nil, scanning: v.scanner.isUnpublished(d.Handle)}
		v.partitions[d.Handle] = p
		p.awaitsTopicID = noTopicID
		p.classify()
		created = !v.writeback.clock.opening && !p.scanning
	case p.stateUnreadable && err == nil:
		never = p.state.Never
		p.state = state
		p.stateUnreadable = false
		p.classify()
		v.deletions.Unblock()
		p.markDirty()
	}
	v.mu.Unlock()
	if created && p.inheritsTieringOff() {
		never = ReasonLeft
	}
	if isNew && err != nil {
		v.log.Error("a partition is not tiered until its .tierfs-partition file is restored from a backup or removed",
			"partition", path, "err", err)
	}
	if never != "" { // The exclusion could not be persisted earlier, or applies to the whole topic.
		if err := p.disqualify(never); err != nil {
			v.log.Error("cannot persist that a partition is excluded from tiering", "partition", path, "reason", never, "err", err, alert.Event())
		}
	}
	return p
}

// classify recomputes whether the partition is tiered. The caller holds v.mu.
func (p *Partition) classify() {
	if p.v.broker == nil {
		p.reason = reasonUndecided
		return
	}
	p.name, p.reason = p.v.broker.Classify(p.path)
	switch {
	case p.reason != "":
	case backing.HiddenPath(p.path):
		p.reason = ReasonHiddenName
	case p.state.Never != "" && p.state.Never != layout.Compaction:
		p.reason = p.state.Never
	case p.stateUnreadable:
		p.reason = ReasonHiddenFile
	case p.awaitsTopicID:
		p.reason = reasonNoTopicID
	}
	p.classifyCompacted()
}

// disqualify durably records why the partition is not tiered. Any other reason replaces compaction,
// which the settings can override.
func (p *Partition) disqualify(why layout.Reason) error {
	return p.saveState("partition:never", func(s *backing.PartitionState) {
		if s.Never == "" || s.Never == layout.Compaction {
			s.Never = why
		}
	})
}

func (p *Partition) saveState(step string, change func(*backing.PartitionState)) error {
	p.saving.Lock()
	defer p.saving.Unlock()
	p.v.mu.Lock()
	before := p.state
	change(&p.state) // the change applies in memory even if the write fails
	state := p.state
	unread := p.stateUnreadable
	p.classify()
	p.markDirty()
	p.v.mu.Unlock()
	if state == before || unread { // never overwrite an unreadable state file
		return nil
	}
	fd, err := p.dir.Open(p.v.root, unix.O_DIRECTORY|unix.O_RDONLY|unix.O_CLOEXEC)
	if err == nil {
		defer unix.Close(fd)
		err = p.v.step(step, func() error { return backing.WriteJSON(fd, backing.PartitionFile, state) })
	}
	if err != nil {
		p.v.mu.Lock()
		// these fields count only once they are durable
		p.state.Incarnation = before.Incarnation
		p.state.Compacted = before.Compacted
		p.v.mu.Unlock()
	}
	return err
}

// renamePartitions updates the paths in the catalog after a directory was renamed.
func (v *Volume) renamePartitions(oldPath, newPath string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range v.partitions {
		rest, ok := strings.CutPrefix(p.path, oldPath)
		if !ok || rest != "" && rest[0] != '/' {
			continue
		}
		p.path = newPath + rest
		p.classify()
		p.markDirty()
		if len(p.holes) > 0 {
			v.deletions.Unblock() // a directory that is about to be deleted has no holes
		}
	}
}

// countPartitions returns the number of partitions. Each directory that is not scanned yet counts as
// one.
func (v *Volume) countPartitions() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return len(v.partitions) + v.Unread()
}

package volume

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/seed"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/status"
)

// These are the searches of the segment table that other parts of the volume need.

// topicOf returns the topic of a partition directory, as a label for metrics.
func (t *Table) topicOf(dir linux.Handle) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if p := t.partitions[dir]; p != nil {
		return p.name.Topic
	}
	return ""
}

// usedFirst reports whether a directory belongs to a partition that the broker uses before it loads
// the others, such as Kafka's metadata log.
func (t *Table) usedFirst(dir linux.Handle) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	p := t.partitions[dir]
	return p != nil && t.broker != nil && t.broker.UsedFirst(p.name)
}

// SharedTopics returns the topic of each partition that has shared objects, by the key prefix of
// these objects.
func (t *Table) SharedTopics() map[string]string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	topics := map[string]string{}
	for _, p := range t.partitions {
		if reg, _ := t.registry.Get(p.state.ID()); reg.Shared != "" {
			topics[reg.Shared] = p.name.Topic
		}
	}
	return topics
}

// IncarnationTopics returns the topic of each partition that has uploads, by the partition's
// incarnation as it appears in keys.
func (t *Table) IncarnationTopics() map[string]string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	topics := make(map[string]string, len(t.partitions))
	for _, p := range t.partitions {
		if p.state.Incarnation != "" {
			topics[p.state.Incarnation] = p.name.Topic
		}
	}
	return topics
}

// partitionByIncarnation returns the partition whose current incarnation is inc, or nil.
func (t *Table) partitionByIncarnation(inc marker.Incarnation) *Partition {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.partitions {
		if p.state.ID() == inc {
			return p
		}
	}
	return nil
}

// byIncarnation returns the registry's entries, and the partitions by their incarnation. No
// partition has an incarnation that is newer than the entries.
func (t *Table) byIncarnation() (map[marker.Incarnation]bucket.Registration, map[marker.Incarnation]*Partition) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	registry := t.registry.All()
	partitions := map[marker.Incarnation]*Partition{}
	for _, p := range t.partitions {
		if inc := p.state.ID(); !inc.IsZero() {
			partitions[inc] = p
		}
	}
	return registry, partitions
}

// anyStateUnreadable reports whether the state file of any partition cannot be read.
func (t *Table) anyStateUnreadable() bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.partitions {
		if p.stateUnreadable {
			return true
		}
	}
	return false
}

// isUntiered reports whether no partition is tiered, and tiering was turned off for one of them.
// ended is set if tiering was turned off for the whole volume.
func (t *Table) isUntiered(ended bool) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.partitions {
		if p.stateUnreadable || p.reason == "" {
			return false
		}
		ended = ended || p.reason == status.ReasonTieringOff
	}
	return ended
}

// hasUploadsUnder reports whether segments in the directory at path, or in its subdirectories, may
// have been uploaded.
func (t *Table) hasUploadsUnder(path string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.partitions {
		rest, ok := strings.CutPrefix(p.path, path)
		isWithin := ok && (rest == "" || rest[0] == '/')
		if isWithin && (p.stateUnreadable || p.state.Incarnation != "") {
			return true
		}
	}
	return false
}

// replicaPaths returns the partitions that this volume may upload, as all replicas name them.
func (t *Table) replicaPaths() (paths []string) {
	partitions := t.Partitions()
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range partitions {
		if p.reason == "" {
			paths = append(paths, p.replicaPath())
		}
	}
	return paths
}

// sharedKeyOf returns the key prefix of a partition's shared objects. prefix and group apply unless
// the registry has one already.
func (t *Table) sharedKeyOf(p *Partition, prefix, group string) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if reg, _ := t.registry.Get(p.state.ID()); reg.Shared != "" {
		return reg.Shared
	}
	return bucket.SharedKey(prefix, group, p.replicaPath())
}

// siblingPartitions returns the other tiered partitions of a topic, those with the closest numbers
// first.
func (t *Table) siblingPartitions(own *Partition) (others []*Partition) {
	distance := map[*Partition]int{}
	t.mu.RLock()
	number, _ := strconv.Atoi(own.name.Number)
	for _, p := range t.partitions {
		if p != own && p.name.Topic == own.name.Topic && p.reason == "" {
			n, _ := strconv.Atoi(p.name.Number)
			distance[p] = max(n-number, number-n)
			others = append(others, p)
		}
	}
	t.mu.RUnlock()
	slices.SortFunc(others, func(a, b *Partition) int { return cmp.Compare(distance[a], distance[b]) })
	return others
}

// isOldestSegment reports whether f is the first segment of a partition.
func (t *Table) isOldestSegment(p *Partition, f *File) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(p.segments.entries) > 0 && p.segments.entries[0].file == f
}

// MovingBytes returns the disk usage of the partitions that the broker is moving here from other
// log directories.
func (t *Table) MovingBytes() int64 {
	t.mu.RLock()
	var copies []*Partition
	for _, p := range t.partitions {
		if p.isMovingLocked() {
			copies = append(copies, p)
		}
	}
	t.mu.RUnlock()
	sum := int64(0)
	for _, p := range copies {
		for _, s := range p.NotRemote() {
			if use, err := s.File.Usage(); err == nil { // after an error, the file has been deleted
				sum += use.Allocated
			}
		}
	}
	return sum
}

// SetCopying records whether the broker is copying the partition with this path from another broker.
// The partition then counts as moving, so that it does not fill the disk. It need not exist yet.
func (t *Table) SetCopying(path string, copying bool) {
	t.mu.Lock()
	begins := copying && !t.copying[path]
	if copying {
		t.copying[path] = true
	} else {
		delete(t.copying, path)
	}
	t.mu.Unlock()
	if !begins {
		return
	}
	// While the kernel has the active segment's attributes, it sends no request before a write.
	if active, ok := t.activeSegmentOf(path); ok {
		t.notifyAttrChange(active)
	}
}

// activeSegmentOf returns the last segment of the partition with this path.
func (t *Table) activeSegmentOf(path string) (active linux.Handle, ok bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, p := range t.partitions {
		if entries := p.segments.entries; p.path == path && len(entries) > 0 {
			return entries[len(entries)-1].file.handle, true
		}
	}
	return active, false
}

// attachedDirs implements [seed.Table.AttachedDirs].
func (t *Table) attachedDirs() map[seed.Entry]seed.AttachedDir {
	byPath := map[string][]*Partition{}
	t.mu.RLock()
	for _, p := range t.partitions {
		if p.state.Attach.Plan != "" && !strings.Contains(p.path, "/") {
			byPath[p.path] = append(byPath[p.path], p)
		}
	}
	t.mu.RUnlock()
	dirs := map[seed.Entry]seed.AttachedDir{}
	for name, partitions := range byPath {
		inRoot, _ := linux.HandleAt(t.disk.Root, name) // a directory in staging already has its final path
		t.mu.RLock()
		for _, p := range partitions {
			if p.dir == inRoot && len(p.segments.entries) > 0 {
				dirs[seed.Entry{Name: name, Handle: p.dir}] = seed.AttachedDir{Attachment: p.state.Attach, Start: p.segments.entries[0].start}
			}
		}
		t.mu.RUnlock()
	}
	return dirs
}

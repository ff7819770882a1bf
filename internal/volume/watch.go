package volume

// Lock order: Table.mu, then watchSet.mu, which is a leaf.

import (
	"maps"
	"slices"
	"sync"
)

// A Watch collects the partitions in which something has changed that uploads or evictions may
// depend on. Each background loop has its own.
type Watch struct {
	set   *watchSet
	c     chan struct{}
	dirty map[*Partition]struct{} // guarded by set.mu
}

// watchSet is the set of a volume's open watches. The zero value is empty.
type watchSet struct {
	mu   sync.Mutex
	open []*Watch
}

// Watch starts a watch in which every partition counts as changed. A caller that uploads or evicts
// starts a watch first.
func (t *Table) Watch() *Watch {
	t.compaction.loadCompacted()
	t.propagateTieringOff()
	t.mu.RLock() // until the watch is in the set, so that it misses no new partition
	defer t.mu.RUnlock()
	dirty := map[*Partition]struct{}{}
	for _, p := range t.partitions {
		if !p.scanning {
			dirty[p] = struct{}{}
		}
	}
	return t.watches.start(dirty)
}

// markDirty reports the partition to every watch. The caller holds Table.mu exclusively.
func (p *Partition) markDirty() {
	if !p.scanning { // the scan marks the partition when it publishes it
		p.table.watches.notify(p)
	}
}

// start adds a watch that begins with these changed partitions.
func (s *watchSet) start(dirty map[*Partition]struct{}) *Watch {
	w := &Watch{set: s, c: make(chan struct{}, 1), dirty: dirty}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, w)
	w.wake()
	return w
}

// notify adds a changed partition to every watch.
func (s *watchSet) notify(p *Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.open {
		w.dirty[p] = struct{}{}
		w.wake()
	}
}

// C receives when Take has partitions to return.
func (w *Watch) C() <-chan struct{} { return w.c }

// Take returns the partitions that have changed since the last call, in no order.
func (w *Watch) Take() []*Partition {
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	changed := slices.AppendSeq(make([]*Partition, 0, len(w.dirty)), maps.Keys(w.dirty))
	clear(w.dirty)
	return changed
}

// Close ends the watch.
func (w *Watch) Close() {
	w.set.mu.Lock()
	defer w.set.mu.Unlock()
	w.set.open = slices.DeleteFunc(w.set.open, func(other *Watch) bool { return other == w })
}

func (w *Watch) wake() {
	select {
	case w.c <- struct{}{}:
	default:
	}
}

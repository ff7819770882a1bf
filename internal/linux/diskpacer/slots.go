package diskpacer

import "sync"

// minSlots lets one download run while another is written.
const minSlots = 2

// Slots limits the concurrent downloads of a command that writes them to the disk. The limit rises until
// the disk is saturated. Further downloads would share the disk, and so begin and end together, in
// bursts that take the broker's cores.
type Slots struct {
	pacer *Pacer
	work  Work
	most  int

	mu          sync.Mutex
	released    sync.Cond
	used, limit int // guarded by mu
}

// NewSlots returns slots for up to most downloads. If p is nil, that is their constant limit.
func (p *Pacer) NewSlots(work Work, most int) *Slots {
	s := &Slots{pacer: p, work: work, most: most, limit: min(minSlots, most)}
	if p == nil {
		s.limit = most
	}
	s.released.L = &s.mu
	return s
}

// Acquire waits for a slot.
func (s *Slots) Acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.used >= s.limit {
		s.released.Wait()
	}
	s.used++
}

// Release frees a slot, and adapts the limit.
func (s *Slots) Release() {
	change := 1
	if s.pacer.Limits(s.work) {
		change = -1
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.used--
	s.limit = min(max(s.limit+change, minSlots), s.most)
	s.released.Broadcast()
}

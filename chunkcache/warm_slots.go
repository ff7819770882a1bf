package chunkcache

import (
	"sync"

	"github.com/tierfs/tierfs/internal/base/diskpace"
)

// minWarmSlots lets one chunk download while another is written.
const minWarmSlots = 2

// warmSlots limits the chunks that Warm loads at a time. The limit rises until the disk is saturated.
// Further chunks would share the disk and end together, and the burst of downloads that follows would
// take the broker's cores.
type warmSlots struct {
	pacer *diskpace.Pacer
	most  int

	mu          sync.Mutex
	released    sync.Cond
	used, limit int // guarded by mu
}

func newWarmSlots(pacer *diskpace.Pacer, most int) *warmSlots {
	s := &warmSlots{pacer: pacer, most: most, limit: 1}
	if pacer == nil {
		s.limit = most
	}
	s.released.L = &s.mu
	return s
}

func (s *warmSlots) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.used >= s.limit {
		s.released.Wait()
	}
	s.used++
}

func (s *warmSlots) release() {
	change := 1
	if s.pacer.Limits(diskpace.Warm) {
		change = -1
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.used--
	s.limit = min(max(s.limit+change, minWarmSlots), s.most)
	s.released.Broadcast()
}

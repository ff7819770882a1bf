package session

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// trimAfter is how long an unused large slot keeps its memory. During a burst of write-back, dozens
// of slots are in use at once. Releasing, allocating and locking the memory for each request would
// cost a fifth of the daemon's CPU time.
const trimAfter = time.Second

// trimming is the state for releasing the memory of free large slots.
type trimming struct {
	after    time.Duration // trimAfter, except in tests
	timer    *time.Timer   // nil until it is first started
	started  bool          // the timer will call trim
	ended    bool          // the memory is unmapped, or about to be
	unneeded int           // the smallest number of ready slots since the timer was started
}

// trimLater starts the timer if more than keptLarge slots are ready. r.mu must be held.
func (r *Requests) trimLater() {
	t := &r.trimming
	if t.started || t.ended || len(r.ready) <= keptLarge {
		return
	}
	t.started = true
	t.unneeded = len(r.ready)
	if t.timer == nil {
		t.timer = time.AfterFunc(t.after, r.trim)
	} else {
		t.timer.Reset(t.after)
	}
}

// trim releases the memory of the slots that have stayed unused since trimLater.
func (r *Requests) trim() {
	r.mu.Lock()
	surplus := min(r.trimming.unneeded, len(r.ready)-keptLarge)
	r.mu.Unlock()
	for range surplus {
		r.releaseSlot()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trimming.started = false
	r.trimLater()
}

// releaseSlot unlocks one ready slot and frees its memory. It holds r.mu for only one slot, because
// the next request needs the lock.
func (r *Requests) releaseSlot() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.trimming.ended || len(r.ready) <= keptLarge {
		return
	}
	i := r.ready[0] // the least recently used slot
	r.ready = slices.Delete(r.ready, 0, 1)
	_ = unix.Munlock(r.ownPages(i))
	r.freeMemory(i)
}

// endTrimming stops trimming. After it returns, trim no longer accesses the mapping.
func (r *Requests) endTrimming() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trimming.ended = true
	if r.trimming.timer != nil {
		r.trimming.timer.Stop()
	}
}

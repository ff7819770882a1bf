package deletion

import (
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// A Retainer reports whether an upload must stay in the store although the broker has deleted its
// segment, because an object in the store still names it. The marker may have only the fields of a
// tombstone's file name, so a retainer compares uploads with [KeyOf].
//
// A retainer is called with no lock held, possibly in parallel, and must not use the store. It must
// retain an upload from before the broker can delete the segment. Once it no longer retains an
// upload, its owner calls [Queue.Reconsider].
type Retainer func(marker.Marker) bool

// Retain adds a retainer for the lifetime of the queue. The caller adds it before the first
// collection. Retainers are called in the order in which they were added, so a later one can take
// an upload over from an earlier one.
func (q *Queue) Retain(r Retainer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.retainers = append(q.retainers, r)
}

// retained reports whether any retainer keeps an upload.
func (q *Queue) retained(rec marker.Marker) bool {
	q.mu.Lock()
	retainers := q.retainers
	q.mu.Unlock()
	return slices.ContainsFunc(retainers, func(r Retainer) bool { return r(rec) })
}

// Pending returns the tombstones that no retainer keeps, in no order.
func (q *Queue) Pending() []Tombstone {
	q.resumeReleased()
	return slices.DeleteFunc(q.List(), func(t Tombstone) bool { return t.suspended || q.retained(t.Record) })
}

// suspendIfRetained reports whether a retainer keeps a tombstone's upload. [Queue.Due] then omits
// the tombstone until it is released and [Queue.Reconsider] is called.
func (q *Queue) suspendIfRetained(t Tombstone) bool {
	if !q.retained(t.Record) {
		return false
	}
	q.update(t.name, func(t *Tombstone) { t.suspended = true })
	q.resumeIfReleased(t) // it may have been reconsidered since the first check
	return true
}

// Reconsider makes the tombstones due that a retainer kept beyond their grace period, and that no
// retainer keeps any longer. It is cheap: the next [Queue.Due] asks the retainers, once for any
// number of calls.
func (q *Queue) Reconsider() {
	q.reconsider.Store(true)
	q.Wake()
}

// resumeReleased does the work of the calls of Reconsider so far.
func (q *Queue) resumeReleased() {
	if !q.reconsider.Swap(false) {
		return
	}
	for _, t := range q.List() {
		if t.suspended {
			q.resumeIfReleased(t)
		}
	}
}

func (q *Queue) resumeIfReleased(t Tombstone) {
	if q.retained(t.Record) {
		return
	}
	q.update(t.name, func(t *Tombstone) { t.suspended = false })
	q.Wake()
}

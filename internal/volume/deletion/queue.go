package deletion

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// A Tombstone is an upload whose objects are pending deletion.
type Tombstone struct {
	name string
	// Record is the upload's marker. Its size is 0 if only the tombstone's file name is known.
	Record marker.Marker
	// Due is the end of the grace period, or the time of the next attempt.
	Due time.Time

	// loaded is when Load has found the file, or zero. graceEnd follows from its change time.
	loaded, graceEnd time.Time

	inode   linux.Handle // of an unlinked segment that a previous daemon may have left open
	blocked bool         // by a missing or quarantined segment; see [Queue.Unblock]
	// suspended is set while a [Retainer] keeps the upload beyond the grace period.
	suspended bool

	// See sizes.go.
	uncertain bool  // the store has yet to be asked for the segment's object
	absent    bool  // there is no such object
	measured  int64 // its size, if the store has reported it
}

// QueueOptions configure a [Queue].
type QueueOptions struct {
	// Dir is a descriptor of .tierfs/tombstones. The caller keeps it open and closes it.
	Dir int
	// Grace is how long an object outlives its segment.
	Grace time.Duration
	// Clock confirms the grace periods that began before [Queue.Load]. It may be nil.
	Clock *clock.Clock
	// Step runs a durable step on the local disk. It may run the step again after ENOSPC.
	Step backing.StepFunc
	Log  *slog.Logger
}

// Queue keeps a volume's tombstones on disk and in memory. It never uses the store. All methods
// may be called in parallel, and with any lock of the caller held. Only [Queue.Due] and
// [Queue.Pending] call retainers, and so need the caller to hold no lock.
type Queue struct {
	opt  QueueOptions
	wake chan struct{} // capacity 1

	reconsider atomic.Bool // see [Queue.Reconsider]

	mu         sync.Mutex            // guards the fields below; a leaf
	tombstones map[string]*Tombstone // by file name
	releases   map[string]*release   // in progress, by the tombstone's file name
	vacant     []marker.Incarnation  // of the directories removed since the last collection
	retainers  []Retainer            // only ever appended to
}

// NewQueue returns an empty queue. [Queue.Load] adds the tombstones that are on disk.
func NewQueue(opt QueueOptions) *Queue {
	return &Queue{
		opt: opt, wake: make(chan struct{}, 1),
		tombstones: map[string]*Tombstone{}, releases: map[string]*release{},
	}
}

// Ping takes and releases the queue's lock, for the liveness probe.
func (q *Queue) Ping() { linux.PingLocks(&q.mu) }

// C receives when a tombstone may have become due.
func (q *Queue) C() <-chan struct{} { return q.wake }

// Wake signals [Queue.C] without blocking.
func (q *Queue) Wake() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// Add queues a tombstone that the caller has made durable, and starts its grace period.
func (q *Queue) Add(rec marker.Marker) {
	q.put(Tombstone{name: backing.UploadFile(rec), Record: rec, Due: time.Now().Add(q.opt.Grace), uncertain: rec.Size == 0})
	q.Wake()
}

func (q *Queue) put(t Tombstone) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tombstones[t.name] = &t
}

// update changes the named tombstone under the lock, and reports whether it is queued.
func (q *Queue) update(name string, change func(*Tombstone)) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tombstones[name]
	if t != nil {
		change(t)
	}
	return t != nil
}

// List returns all tombstones, in no order.
func (q *Queue) List() []Tombstone {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := make([]Tombstone, 0, len(q.tombstones))
	for _, t := range q.tombstones {
		all = append(all, *t)
	}
	return all
}

// Incarnations returns the set of incarnations that have a tombstone.
func (q *Queue) Incarnations() map[marker.Incarnation]bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	set := map[marker.Incarnation]bool{}
	for _, t := range q.tombstones {
		set[t.Record.Incarnation] = true
	}
	return set
}

// Due returns at most limit tombstones that are due at now. next is when another tombstone is due,
// or zero if there is no other.
func (q *Queue) Due(now time.Time, limit int) (due []Tombstone, next time.Time) {
	q.resumeReleased()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range q.tombstones {
		q.awaitClocks(t, now)
		switch {
		case t.suspended:
		case t.Due.After(now):
			if next.IsZero() || t.Due.Before(next) {
				next = t.Due
			}
		case len(due) < limit:
			due = append(due, *t)
		default:
			next = now
		}
	}
	slices.SortFunc(due, func(a, b Tombstone) int { // so that a run can be repeated
		return cmp.Or(
			cmp.Compare(a.Record.Start, b.Record.Start),
			slices.Compare(a.Record.LogHash[:], b.Record.LogHash[:]),
		)
	})
	return due, next
}

// RestartGrace starts the grace period of an upload's tombstone again at from. A collection that
// listed the tombstone before the call skips it, unless that collection has checked it already.
func (q *Queue) RestartGrace(rec marker.Marker, from time.Time) {
	q.update(backing.UploadFile(rec), func(t *Tombstone) { t.Due = from.Add(q.opt.Grace) })
}

// SetInode records the inode that [Table.ForgetInode] receives after the named tombstone's removal.
func (q *Queue) SetInode(name string, inode linux.Handle) {
	q.update(name, func(t *Tombstone) { t.inode = inode })
}

// unchanged reports whether a listed tombstone is still queued with the same due time.
func (q *Queue) unchanged(listed Tombstone) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tombstones[listed.name]
	return t != nil && t.Due.Equal(listed.Due)
}

// postpone makes a listed tombstone due again after the grace period, but after at least a second
// and at most backoff. It has no effect if the due time has changed since the listing.
func (q *Queue) postpone(listed Tombstone, backoff time.Duration, blocked bool) {
	q.update(listed.name, func(t *Tombstone) {
		if t.Due.Equal(listed.Due) {
			t.Due = time.Now().Add(min(max(q.opt.Grace, time.Second), backoff))
			t.blocked = blocked
		}
	})
}

// Unblock makes the tombstones due that were postponed because of a missing or quarantined segment.
// The collector checks them against the segment table again.
func (q *Queue) Unblock() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range q.tombstones {
		if t.blocked {
			t.blocked = false
			t.Due = time.Now()
		}
	}
	q.Wake()
}

// AddVacant records that the directory of an incarnation was removed. The next collection that
// reaches the store passes the incarnation to [Table.ForgetIncarnations].
func (q *Queue) AddVacant(inc marker.Incarnation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.vacant = append(q.vacant, inc)
}

func (q *Queue) takeVacant() []marker.Incarnation {
	q.mu.Lock()
	defer q.mu.Unlock()
	vacant := q.vacant
	q.vacant = nil
	return vacant
}

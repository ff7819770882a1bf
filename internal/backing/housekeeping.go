package backing

import "time"

// HousekeepingFile is the file in .tierfs that contains a [Housekeeping]. Versions that do not know
// the file ignore it.
const HousekeepingFile = "housekeeping"

// Housekeeping is the persistent state of a volume's comparisons with the store. A comparison may
// take several passes.
type Housekeeping struct {
	// Swept and Verified are the start times, by the local clock, of the last complete comparison
	// that looked for orphans and for missing objects, respectively. They are zero if there was
	// none.
	Swept    time.Time `json:"swept,omitzero"`
	Verified time.Time `json:"verified,omitzero"`
	// Missing is the number of segments whose objects the last complete comparison did not find.
	// First is the path of one such segment.
	Missing int64  `json:"missing,omitempty"`
	First   string `json:"first,omitempty"`
	// SharedBytes is the size of the shared segments in the last complete comparison. SharedPart is
	// the same sum with each segment's size divided by its number of references.
	SharedBytes int64 `json:"shared_bytes,omitempty"`
	SharedPart  int64 `json:"shared_part,omitempty"`
	// Under is the comparison in progress, or nil.
	Under *Comparison `json:"under,omitempty"`
	// Taken is the time, by the store's clock, at which an operator took ownership of the volume
	// although the store named another owner. Older objects may belong to a state that this disk
	// does not know, so the orphan sweep leaves them alone. An operation that merges that state
	// into the backing directory clears the field. It is zero if ownership was never taken.
	Taken time.Time `json:"taken,omitzero"`
	// Renew is set if ownership was taken and the references in the markers of shared objects,
	// which are unreliable since then, have yet to be renewed.
	Renew bool `json:"renew,omitempty"`
	// HandedBack is set from a mount of a directory that was handed back until all of it is scanned.
	HandedBack bool `json:"handed_back,omitempty"`
	// Restored is when a restore began, by the store's clock, if it has left out nothing that the broker
	// needed. It is cleared once a sweep finds nothing more that only the lost disk knew.
	Restored time.Time `json:"restored,omitzero"`
	// Unconfirmed has, in ascending order, the periods from the last heartbeat of a mount that has died
	// until the next claim. If the disk was rolled back to a snapshot from such a period, no heartbeat
	// shows that, so the orphan sweep leaves the period's objects alone. A sweep that finds none there
	// removes the period.
	Unconfirmed []Period `json:"unconfirmed,omitempty"`
}

// FollowsRestore reports whether the sweep has to delete what only the disk before a restore knew.
func (h Housekeeping) FollowsRestore() bool {
	return !h.Restored.IsZero() && h.Taken.IsZero() && !h.Renew
}

// Period is an entry of [Housekeeping.Unconfirmed]. Its times are by the store's clock.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Swept is set if the latest comparison is a sweep that has begun after the period. HasOrphans is set
	// once any sweep has found an orphan that was written in it.
	Swept      bool `json:"swept,omitempty"`
	HasOrphans bool `json:"has_orphans,omitempty"`
}

// Contains reports whether a time is in the period.
func (p Period) Contains(t time.Time) bool { return !t.Before(p.From) && !t.After(p.To) }

// maxUnconfirmed keeps the file readable, however often the mount dies between two sweeps.
const maxUnconfirmed = 100

// AddUnconfirmed adds a period to h.Unconfirmed, or extends the last one to include it.
func (h *Housekeeping) AddUnconfirmed(p Period) {
	n := len(h.Unconfirmed)
	overlaps := n > 0 && h.Unconfirmed[n-1].Contains(p.From)
	if !overlaps && n < maxUnconfirmed {
		h.Unconfirmed = append(h.Unconfirmed, p)
		return
	}

	last := &h.Unconfirmed[n-1]
	last.Swept = false
	if p.To.After(last.To) {
		last.To = p.To
	}
}

// Comparison records the progress of a comparison with the store.
type Comparison struct {
	Began   time.Time `json:"began"`
	At      string    `json:"at"` // keys up to here have been compared
	Sweep   bool      `json:"sweep,omitempty"`
	Verify  bool      `json:"verify,omitempty"`
	Missing int64     `json:"missing,omitempty"`
	First   string    `json:"first,omitempty"`

	SharedBytes int64 `json:"shared_bytes,omitempty"`
	SharedPart  int64 `json:"shared_part,omitempty"`
	// References is set while the comparison deletes stale references; see [Housekeeping.Restored].
	References bool `json:"references,omitempty"`
	// Repeat is set if such a comparison has postponed a deletion, or has begun one that a restart would forget.
	Repeat bool `json:"repeat,omitempty"`
}

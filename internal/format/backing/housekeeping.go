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
	// Restored is when a restore began, by the store's clock, if it has left out nothing that the broker
	// needed. It is cleared once a sweep has deleted the references that only the lost disk knew.
	Restored time.Time `json:"restored,omitzero"`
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
}

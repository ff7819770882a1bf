package status

import "time"

// LostRecords says that a topic of the cluster has suddenly lost most records of a partition, or that
// compaction was turned on for it.
type LostRecords struct {
	Topic       string    `json:"topic"`
	Description string    `json:"description"` // one line
	Since       time.Time `json:"since"`       // when a recovery point first showed it
	// RecoverableUntil is when the history begins to release the records, and Command brings them back.
	// Both are zero if the backup does not keep the records.
	RecoverableUntil time.Time `json:"recoverable_until,omitzero"`
	Command          string    `json:"command,omitempty"`
}

package attachplan

import (
	"time"
)

// RecoveryPoint describes the newest recovery point that is complete for a plan's topics.
type RecoveryPoint struct {
	// Captured is when its group offsets were read. It is zero if no point is complete, and the
	// groups have the offsets of [Source.StateCaptured].
	Captured time.Time `json:"captured,omitzero"`
	// HeldBackBy names a partition for which the next newer point is not complete, if there is such
	// a point. Reason says why.
	HeldBackBy string `json:"held_back_by,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

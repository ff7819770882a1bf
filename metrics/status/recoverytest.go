package status

import "time"

// RecoveryTest is the result of the daemon's last attempt to read a sample of its data from the
// store in the way that the recovery commands do.
type RecoveryTest struct {
	State      string    `json:"state"` // passed, failed or not_checked
	Time       time.Time `json:"time,omitzero"`
	Partitions int       `json:"partitions,omitempty"` // how many were read, if the test has passed
	Why        string    `json:"why,omitempty"`        // why it has not passed
}

package status

import "time"

// Alert is a line of the daemon's log that needs an operator's attention.
type Alert struct {
	// Condition names a condition that still exists. It is empty for an event of the last hour.
	Condition string    `json:"condition,omitempty"`
	Message   string    `json:"message"`
	Detail    string    `json:"detail,omitempty"`
	Since     time.Time `json:"since"` // of the first line
}

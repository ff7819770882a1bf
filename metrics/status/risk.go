package status

import "time"

// Risk is a reason not to rely on the store's copy of the data. It restricts eviction.
type Risk struct {
	// Code is the code of the problem that reports the risk.
	Code string `json:"code"`
	// Loss is set if the store's copy is known to be about to be lost, which stops eviction.
	// Otherwise the risk is a doubt, which suspends eviction until the disk is above
	// retention.disk_high_percent.
	Loss bool `json:"loss"`
	// Topics lists the affected topics in sorted order. It is empty if the whole volume is affected.
	Topics []string `json:"topics,omitempty"`
	// Accepted is set if retention.accept_risks lists the code. Eviction then continues.
	Accepted bool      `json:"accepted,omitempty"`
	Problem  string    `json:"problem"`          // a one-line description
	Fix      string    `json:"fix"`              // a one-line fix
	Detail   string    `json:"detail,omitempty"` // the underlying error
	Since    time.Time `json:"since,omitzero"`
}

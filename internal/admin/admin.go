// Package admin is the interface to a running daemon: a control socket for the tierfs commands, and
// an HTTP listener for monitoring.
//
// The package guarantees:
//   - Only root can reach the control socket, because its directory has mode 0700.
//   - A second socket serves only the status. Users who cannot list the log directory get just the
//     verdict and the problem codes.
//   - Each mount has its own control socket. The socket's name is the volume id, plus a number if
//     another copy of the backing directory is mounted on this machine. /proc/self/mountinfo shows
//     that name as the mount's source, so a command finds the daemon without accessing the mount.
//   - A socket that a dead daemon left is replaced, but never the socket of a running daemon. A
//     daemon that takes over a mount continues to use the same socket, and connections wait during
//     the takeover.
//   - The HTTP listener is read-only. It serves metrics, health and status.
//   - Close waits for every request.
//
// A Daemon handles the requests, so this package does not depend on segments or stores.
//
// The control socket is /run/tierfs/<volume id>.sock, or <volume id>-2.sock and so on, and is
// removed at a clean shutdown. The status socket has the same name in /run/tierfs-status.
//
// The control socket speaks HTTP with JSON bodies. routes.go declares its routes.
//
// The field "topic" of a request to /evict, /evict/dry-run, /rehydrate or /plant can have several
// patterns, separated by the character NUL.
//
// An error response has a 4xx or 5xx status and the body {"error": "one line"}.
package admin

import (
	"errors"
	"time"
)

// ErrNotFound reports that nothing has the requested name. Daemons wrap it.
var ErrNotFound = errors.New("not found")

// ErrBusy reports that a process is using the mount. Daemons wrap it.
var ErrBusy = errors.New("in use")

// Segment is one line of `tierfs ls`.
type Segment struct {
	Stem string  `json:"stem"`          // 20 digits
	End  *uint64 `json:"end,omitempty"` // last offset; nil if unknown
	Size int64   `json:"size"`          // bytes, as the broker sees it
	// Allocated is the space that the segment uses on the local disk, in bytes.
	Allocated int64  `json:"allocated"`
	State     string `json:"state"`
	Why       string `json:"why,omitempty"` // why the segment cannot be evicted
	// WhyLabel is the display text for Why, and may change between versions.
	WhyLabel string `json:"why_label,omitempty"`
	// First and Last are the timestamps of the segment's first and last records, if known.
	First time.Time `json:"first_record,omitzero"`
	Last  time.Time `json:"last_record,omitzero"`
	// Until is when local retention ends for an evictable local segment, and Kept names the rule
	// that applies.
	Until time.Time `json:"until,omitzero"`
	Kept  string    `json:"kept,omitempty"`
	// KeptLabel is the display text for Kept, and may change between versions.
	KeptLabel string `json:"kept_label,omitempty"`
	// Object is the key of the segment's object in the store.
	Object  string `json:"object,omitempty"`
	Stored  int64  `json:"stored_size,omitempty"` // bytes of that object
	Anomaly string `json:"odd,omitempty"`         // how the segment failed verification, if it did
}

// Stayed counts the segments that a request left unchanged for a given reason.
type Stayed struct {
	Reason   string `json:"reason"`
	Segments int64  `json:"segments"`
	Bytes    int64  `json:"bytes"`
}

// UpgradeRequest names the binary to upgrade to.
type UpgradeRequest struct {
	Binary string `json:"binary"` // path
}

// Progress reports the progress of a long request.
type Progress struct {
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
}

// Line is one line of the response to POST /evict, /check, /rehydrate or /plant. A response has any
// number of steps, findings and progress reports, and ends with a result or an error.
type Line struct {
	Step       *EvictStep       `json:"step,omitempty"`
	Finding    *Finding         `json:"finding,omitempty"`
	Repaired   *Repair          `json:"repaired,omitempty"` // only printed by `tierfs check --json`
	Progress   *Progress        `json:"progress,omitempty"`
	Evicted    *EvictResult     `json:"evicted,omitempty"`
	Checked    *CheckResult     `json:"checked,omitempty"`
	Rehydrated *RehydrateResult `json:"rehydrated,omitempty"`
	Seeded     *SeedResult      `json:"planted,omitempty"`
	Warmed     *WarmResult      `json:"warmed,omitempty"`
	Attached   *AttachResult    `json:"attached,omitempty"`
	Error      string           `json:"error,omitempty"`
}

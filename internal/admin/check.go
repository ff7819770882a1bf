package admin

import "context"

// CheckRequest sets the scope of a check.
type CheckRequest struct {
	Deep bool `json:"deep"` // also read every byte, locally and in the store
	// Each limits the number of reported findings of each kind; 0 reports all. The result counts
	// all findings.
	Each int64 `json:"each,omitempty"`
}

// Finding is a problem that a check found.
type Finding struct {
	Path    string `json:"path"`    // below the backing directory
	Problem string `json:"problem"` // a description of the problem
	Remedy  string `json:"remedy"`  // how to fix the problem
	// Kind is equal for findings with a common cause.
	Kind string `json:"kind,omitempty"`
}

// Repair describes a fix that `tierfs check --repair` made.
type Repair struct {
	Path string `json:"path"` // below the backing directory
	Done string `json:"done"` // the problem and the fix
}

// CheckResult is the result of a check.
type CheckResult struct {
	Partitions int64 `json:"partitions"`
	Records    int64 `json:"records"` // markers that were read
	Objects    int64 `json:"objects"` // objects that were looked up in the store
	Findings   int64 `json:"findings"`
	// Groups summarizes the findings by kind.
	Groups []FindingGroup `json:"groups,omitzero"`
}

// FindingGroup summarizes the findings of one kind.
type FindingGroup struct {
	Kind       string `json:"kind"`
	Findings   int64  `json:"findings"`
	Files      int64  `json:"files"`      // files with a finding
	Partitions int64  `json:"partitions"` // directories of these files
	Problem    string `json:"problem"`    // the common problem
	Cause      string `json:"cause"`      // the probable cause and the fix
}

// Check requests a check of markers and objects.
func (c *Client) Check(ctx context.Context, request CheckRequest, report func(Finding), progress func(Progress)) (CheckResult, error) {
	return checkRoute.call(ctx, c, request, func(l Line) {
		if l.Finding != nil {
			report(*l.Finding)
		}
		if l.Progress != nil {
			progress(*l.Progress)
		}
	})
}

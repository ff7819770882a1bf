package admin

import "context"

// EvictRequest selects the segments to evict.
type EvictRequest struct {
	Topic string `json:"topic"` // patterns, separated by NUL; "" = every topic
	All   bool   `json:"all"`   // ignore local retention
}

// EvictStep is one step of an eviction.
type EvictStep struct {
	Action  string `json:"action"`  // upload, evict, repair, wait
	Segment string `json:"segment"` // path below the mount point
	Bytes   int64  `json:"bytes"`
	// Done and Total count the bytes of the whole request, as far as they are known.
	Done  int64 `json:"done"`
	Total int64 `json:"total"`
	// Why is the reason for a wait.
	Why string `json:"why,omitempty"`
}

// EvictResult is the result of an eviction. Segments that were already uploaded or evicted when the
// request began are counted separately, because the daemon also uploads and evicts continuously.
// Bytes are those of the segments, before compression.
type EvictResult struct {
	Uploaded            int64    `json:"uploaded"` // segments that this mount has sent to the store
	UploadedBytes       int64    `json:"uploaded_bytes"`
	Shared              int64    `json:"shared"` // segments that another replica had uploaded
	SharedBytes         int64    `json:"shared_bytes"`
	UploadedBefore      int64    `json:"uploaded_before"` // among the segments to evict, by any replica
	UploadedBeforeBytes int64    `json:"uploaded_before_bytes"`
	Evicted             int64    `json:"evicted"`
	EvictedBytes        int64    `json:"evicted_bytes"`
	Repaired            int64    `json:"repaired,omitempty"` // damaged segments that their objects have replaced
	RepairedBytes       int64    `json:"repaired_bytes,omitempty"`
	EvictedBefore       int64    `json:"evicted_before"` // in the requested topics
	EvictedBeforeBytes  int64    `json:"evicted_before_bytes"`
	Stayed              []Stayed `json:"stayed"`
	// Cause is the first error of an upload or an eviction that kept a segment local.
	Cause string `json:"cause,omitempty"`
	// ManifestsPending is set if the manifests could not be written after the eviction. Until the
	// daemon's retry succeeds, the commands that read the store may not find a new partition.
	ManifestsPending bool `json:"manifests_pending,omitempty"`
}

// Evict requests an eviction and calls progress for each step. After an error, the result describes
// the completed work, if the daemon has reported it.
func (c *Client) Evict(ctx context.Context, request EvictRequest, progress func(EvictStep)) (EvictResult, error) {
	return evictRoute.call(ctx, c, request, func(l Line) {
		if l.Step != nil {
			progress(*l.Step)
		}
	})
}

// Repair requests only the repairs with which an eviction begins, and calls repaired for each segment.
func (c *Client) Repair(ctx context.Context, repaired func(EvictStep)) (EvictResult, error) {
	return repairRoute.call(ctx, c, none{}, func(l Line) {
		if l.Step != nil {
			repaired(*l.Step)
		}
	})
}

// PlanEviction returns the expected result of Evict, and changes nothing.
func (c *Client) PlanEviction(ctx context.Context, request EvictRequest) (EvictResult, error) {
	return dryRunRoute.call(ctx, c, request)
}

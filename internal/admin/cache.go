package admin

import (
	"context"
	"time"
)

// CacheRequest selects segments.
type CacheRequest struct {
	// Paths are directories and segment files below the mount point; "" is the whole mount.
	Paths []string `json:"paths"`
	// Since limits warming to the records from this time on.
	Since time.Time `json:"since,omitzero"`
	// Topic limits warming to some topics, like [EvictRequest.Topic].
	Topic string `json:"topic,omitempty"`
}

// DropResult describes the data that the daemon has removed from its chunk cache.
type DropResult struct {
	Bytes int64 `json:"bytes"`
	// Remote and Uploaded are the paths of the selected segments in these states, below the mount
	// point. The caller drops their pages: the daemon must not open files of its own mount.
	Remote   []string `json:"remote"`
	Uploaded []string `json:"uploaded"`
	// NotUploaded counts the other selected segments, which may have dirty pages.
	NotUploaded int64 `json:"not_uploaded"`
}

// WarmResult is the output of `tierfs cache warm --json`.
type WarmResult struct {
	Segments      int64 `json:"segments"`       // evicted segments that were selected
	Bytes         int64 `json:"bytes"`          // selected bytes of these segments
	CachedBytes   int64 `json:"cached_bytes"`   // the part of Bytes that is now in the chunk cache
	FetchedBytes  int64 `json:"fetched_bytes"`  // from the store
	LocalSegments int64 `json:"local_segments"` // selected, but not evicted
}

// DropCache removes segments from the daemon's chunk cache. It leaves the mount's page cache alone.
func (c *Client) DropCache(ctx context.Context, request CacheRequest) (DropResult, error) {
	return dropCacheRoute.call(ctx, c, request)
}

// WarmCache loads evicted segments into the daemon's chunk cache. It fails if less than was
// selected is cached at the end; the result then says how much is.
func (c *Client) WarmCache(ctx context.Context, request CacheRequest, progress func(Progress)) (WarmResult, error) {
	return warmRoute.call(ctx, c, request, onProgress(progress))
}

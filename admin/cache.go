package admin

import (
	"context"
	"net/http"
	"time"
)

// cacheDaemon is a [Daemon] whose chunk cache can be emptied and filled.
type cacheDaemon interface {
	DropCache(ctx context.Context, what CacheRequest) (DropResult, error)
	// WarmCache calls progress from one goroutine at a time. Its result is valid with an error too.
	WarmCache(ctx context.Context, what CacheRequest, progress func(Progress)) (WarmResult, error)
}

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

// cacheRequest decodes a request. If it cannot be served, cacheRequest responds and returns false.
func (s *Server) cacheRequest(w http.ResponseWriter, r *http.Request) (d cacheDaemon, what CacheRequest, ok bool) {
	if d, ok = s.o.Daemon.(cacheDaemon); !ok {
		http.NotFound(w, r)
		return nil, what, false
	}
	ok = decode(w, r, &what)
	return d, what, ok
}

func (s *Server) dropCache(w http.ResponseWriter, r *http.Request) {
	d, what, ok := s.cacheRequest(w, r)
	if !ok {
		return
	}
	result, err := d.DropCache(r.Context(), what)
	respond(w, result, err)
}

// warmCache responds with lines for the progress, and one for the result.
func (s *Server) warmCache(w http.ResponseWriter, r *http.Request) {
	d, what, ok := s.cacheRequest(w, r)
	if !ok {
		return
	}
	line := stream(w)
	result, err := d.WarmCache(r.Context(), what, func(p Progress) { line(Line{Progress: &p}) })
	endPartial(line, Line{Warmed: &result}, err)
}

// DropCache removes segments from the daemon's chunk cache. It leaves the mount's page cache alone.
func (c *Client) DropCache(ctx context.Context, request CacheRequest) (DropResult, error) {
	return call[DropResult](ctx, c, "/cache/drop", request)
}

// WarmCache loads evicted segments into the daemon's chunk cache. It fails if less than was
// selected is cached at the end; the result then says how much is.
func (c *Client) WarmCache(ctx context.Context, request CacheRequest, progress func(Progress)) (WarmResult, error) {
	route := "/cache/warm"
	if request.Topic != "" { // the daemon of 0.9.0 would ignore the field, but it lacks this route
		route += "/topics"
	}
	last, err := c.stream(ctx, route, request, onProgress(progress))
	if last.Warmed == nil {
		return WarmResult{}, err
	}
	return *last.Warmed, err
}

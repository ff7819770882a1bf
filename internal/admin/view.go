package admin

import (
	"net/http"
	"time"
)

// Partition describes where a partition's data is stored.
type Partition struct {
	Path          string `json:"path"` // the directory, below the mount point
	Segments      int64  `json:"segments"`
	LocalBytes    int64  `json:"local_bytes"`
	UploadedBytes int64  `json:"uploaded_bytes"` // the part of LocalBytes that is also in the store
	RemoteBytes   int64  `json:"remote_bytes"`   // only in the store
	LagBytes      int64  `json:"upload_lag_bytes"`
	// LocalLogBytes and UploadedLogBytes are as in [status.Topic].
	LocalLogBytes    int64 `json:"local_log_bytes"`
	UploadedLogBytes int64 `json:"uploaded_log_bytes"`
}

// Sample is a snapshot of the totals since the daemon started.
type Sample struct {
	At          time.Time `json:"at"`
	Sent        int64     `json:"sent_bytes"`
	Received    int64     `json:"received_bytes"`
	Hits        int64     `json:"cache_hits"`   // reads of evicted data that did not wait
	Misses      int64     `json:"cache_misses"` // reads that waited for the store
	FailedReads int64     `json:"failed_reads"`
	DiskUsed    int64     `json:"disk_used_bytes"` // the current usage, not a total
}

// History is a list of samples, oldest first.
type History struct {
	Every   float64  `json:"every_seconds"`
	Samples []Sample `json:"samples"`
}

// serveView adds the routes that the web page uses.
func serveView(mux *http.ServeMux, d Daemon) {
	mayBlock := limited(viewRequests)
	mux.HandleFunc("GET /api/partitions", mayBlock(func(w http.ResponseWriter, r *http.Request) {
		writeJSON(w, d.Partitions(r.URL.Query().Get("topic")))
	}))
	mux.HandleFunc("GET /api/segments", mayBlock(func(w http.ResponseWriter, r *http.Request) {
		list, err := d.Segments(r.URL.Query().Get("partition"))
		respond(w, list, err)
	}))
	mux.HandleFunc("GET /api/history", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, d.History()) })
	mux.HandleFunc("GET /api/cluster", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, d.ClusterView()) })
}

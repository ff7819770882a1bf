package admin

import (
	"errors"
	"net/http"
	"time"
)

// Viewer is a [Daemon] that shows more than its status to the page of the HTTP listener. Its methods may be called in parallel and never wait
// for the store.
type Viewer interface {
	// Partitions lists those of a topic.
	Partitions(topic string) []Partition
	// History returns what the mount did within the last hour.
	History() History
}

// Partition is what of a partition is where.
type Partition struct {
	Path          string `json:"path"` // its directory, below the mount point
	Segments      int64  `json:"segments"`
	LocalBytes    int64  `json:"local_bytes"`
	UploadedBytes int64  `json:"uploaded_bytes"` // those of LocalBytes that the store has, too
	RemoteBytes   int64  `json:"remote_bytes"`   // only in the store
	LagBytes      int64  `json:"upload_lag_bytes"`
}

// Requests counts requests to the store, and bytes of bodies.
type Requests struct {
	Since    time.Time `json:"since,omitzero"`
	Put      int64     `json:"put"`
	Get      int64     `json:"get"`
	Head     int64     `json:"head"`
	Delete   int64     `json:"delete"`
	List     int64     `json:"list"`
	Sent     int64     `json:"sent_bytes"`
	Received int64     `json:"received_bytes"`
}

// Sample has running totals since the daemon began, at one time.
type Sample struct {
	At          time.Time `json:"at"`
	Sent        int64     `json:"sent_bytes"`
	Received    int64     `json:"received_bytes"`
	Hits        int64     `json:"cache_hits"`   // reads of evicted data that the cache answered
	Misses      int64     `json:"cache_misses"` // those that waited for the store
	FailedReads int64     `json:"failed_reads"`
	DiskUsed    int64     `json:"disk_used_bytes"` // not a total: what is used at that time
}

// History is a list of samples, the oldest first.
type History struct {
	Every   float64  `json:"every_seconds"`
	Samples []Sample `json:"samples"`
}

var errNoView = errors.New("this daemon provides only its status")

// serveView adds what the page asks for.
func serveView(mux *http.ServeMux, d Daemon) {
	viewer, _ := d.(Viewer)
	mux.HandleFunc("GET /api/partitions", func(w http.ResponseWriter, r *http.Request) {
		if viewer == nil {
			writeError(w, errNoView)
			return
		}
		writeJSON(w, viewer.Partitions(r.URL.Query().Get("topic")))
	})
	mux.HandleFunc("GET /api/history", func(w http.ResponseWriter, _ *http.Request) {
		if viewer == nil {
			writeError(w, errNoView)
			return
		}
		writeJSON(w, viewer.History())
	})
	mux.HandleFunc("GET /api/segments", func(w http.ResponseWriter, r *http.Request) {
		list, err := d.Segments(r.URL.Query().Get("partition"))
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, list)
	})
}

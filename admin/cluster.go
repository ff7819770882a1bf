package admin

import "net/http"

// clusterViewer is a [Daemon] that describes its cluster for the web page, without waiting for the
// store.
type clusterViewer interface{ ClusterView() any }

// serveCluster adds the route of the page's view of the cluster. The response is null if the daemon
// has no such view.
func serveCluster(mux *http.ServeMux, d Daemon) {
	mux.HandleFunc("GET /api/cluster", func(w http.ResponseWriter, _ *http.Request) {
		var view any
		if viewer, ok := d.(clusterViewer); ok {
			view = viewer.ClusterView()
		}
		writeJSON(w, view)
	})
}

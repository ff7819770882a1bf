package main

import (
	"net/http"
	"net/url"
	"path/filepath"
)

// showEverything runs every command and route that shows a mount. All have to succeed.
func (w *world) showEverything(partitions []string) {
	w.t.Helper()
	w.must("status", "--topics", w.backingDir)
	w.must("status", "--topics", "--json", w.backingDir)
	w.must("check", "--deep", w.backingDir)
	routes := []string{"/api/status?topics=true", "/metrics"}
	for _, name := range partitions {
		w.must("ls", filepath.Join(w.backingDir, name))
		w.must("ls", "--json", filepath.Join(w.backingDir, name))
		routes = append(routes, "/api/segments?partition="+url.QueryEscape(name))
	}
	for _, route := range routes {
		if code, body := w.page(route); code != http.StatusOK {
			w.t.Errorf("%s: %d %s", route, code, body)
		}
	}
}

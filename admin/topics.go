package admin

import (
	"net/http"
	"strings"
)

// severalTopics is the suffix of the route for a request whose Topic has several patterns. An older
// daemon would take them for one pattern that matches nothing, but it does not have these routes.
const severalTopics = "/topics"

// routeFor returns the route for a request with the given Topic.
func routeFor(path, topic string) string {
	if strings.Contains(topic, "\x00") {
		return path + severalTopics
	}
	return path
}

// handleTopics registers both routes of a request that selects topics.
func handleTopics(mux *http.ServeMux, path string, handler http.HandlerFunc) {
	mux.HandleFunc("POST "+path, handler)
	mux.HandleFunc("POST "+path+severalTopics, handler)
}

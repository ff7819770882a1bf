//go:build system

package s3_test

import (
	"net/http"
	"sync"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// A connection that closes before the response does not fail the probe, at any step.
func TestProbeLosesConnections(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	var mu sync.Mutex
	seen := map[string]bool{}
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		if seen[r.Method] {
			return false
		}
		seen[r.Method] = true
		proxytest.Reset(w)
		return true
	})
	if _, err := objstore.Probe(t.Context(), s, "tierfs"); err != nil {
		t.Error(err)
	}
	if !seen["PUT"] || !seen["GET"] || !seen["HEAD"] || !seen["POST"] {
		t.Errorf("the only requests that were reset are %v", seen)
	}
}

package azure_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
)

// headFaults checks that only BlobNotFound means a missing key, and that only a genuine response of
// the service counts as an object.
func headFaults(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	for _, c := range []struct {
		name  string
		fault http.HandlerFunc
		want  error
	}{
		{"missing", errorHandler(404, "BlobNotFound"), objstore.ErrNotFound},
		{"a_web_site", proxytest.Respond(200, "", 0, nil), objstore.ErrConfig},
	} {
		p.SetFault(proxytest.Always("HEAD", c.fault))
		_, err := s.Head(t.Context(), "k")
		wantErr(t, err, c.want)
	}
	p.SetFault(func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Retry-After", "17")
		errorHandler(503, "ServerBusy")(w, r)
		return true
	})
	_, err := s.Head(t.Context(), "k")
	wantErr(t, err, objstore.ErrThrottled)
	if d := objstore.RetryAfter(err); d != 17*time.Second {
		t.Errorf("come back after %v", d)
	}
}

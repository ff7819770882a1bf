package gcs_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
)

// The documented permissions are sufficient, and a probe names each missing one.
func TestPermissions(t *testing.T) {
	srv := gcstest.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: p.URL})
	need := func(r *http.Request) string {
		switch {
		case r.Method == http.MethodPost:
			return "storage.objects.create"
		case r.Method == http.MethodDelete:
			return "storage.objects.delete"
		case strings.HasSuffix(r.URL.Path, "/o"):
			return "storage.objects.list"
		case strings.Contains(r.URL.Path, "/o/"):
			return "storage.objects.get"
		}
		return "storage.buckets.get"
	}
	p.CheckPermissions(t, s, "../../../docs/reference/stores.md", regexp.MustCompile(`storage\.objects\.[a-z]+`), need, func(w http.ResponseWriter, _ *http.Request) {
		gcstest.Refuse(w, http.StatusForbidden, "forbidden", "the caller does not have access")
	})
}

//go:build system

package s3_test

import (
	"net/http"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// Head reports which objects are archived, and which are restored only for some days.
func TestArchived(t *testing.T) {
	srv := s3test.Start(t)
	p := proxytest.Start(t, srv.Endpoint)
	s := through(t, p, srv)
	for name, c := range map[string]struct {
		headers  map[string]string
		archived bool
	}{
		"standard":                  {nil, false},
		"glacier instant":           {map[string]string{"X-Amz-Storage-Class": "GLACIER_IR"}, false},
		"glacier":                   {map[string]string{"X-Amz-Storage-Class": "GLACIER"}, true},
		"deep archive":              {map[string]string{"X-Amz-Storage-Class": "DEEP_ARCHIVE"}, true},
		"glacier with a copy":       {map[string]string{"X-Amz-Storage-Class": "GLACIER", "X-Amz-Restore": `ongoing-request="false", expiry-date="Fri, 21 Dec 2029 00:00:00 GMT"`}, true},
		"intelligent tiering":       {map[string]string{"X-Amz-Storage-Class": "INTELLIGENT_TIERING"}, false},
		"intelligent, archive tier": {map[string]string{"X-Amz-Storage-Class": "INTELLIGENT_TIERING", "X-Amz-Archive-Status": "DEEP_ARCHIVE_ACCESS"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			p.SetFault(proxytest.Once("HEAD", func(w http.ResponseWriter, _ *http.Request) {
				for k, v := range c.headers {
					w.Header().Set(k, v)
				}
				w.Header().Set("ETag", `"x"`)
				w.Header().Set("Content-Length", "10")
			}))
			info, err := s.Head(t.Context(), "k")
			if want := (objstore.Info{Key: "k", Size: 10, Archived: c.archived}); err != nil || info.Size != want.Size || info.Archived != want.Archived {
				t.Errorf("%+v, %v", info, err)
			}
		})
	}
}

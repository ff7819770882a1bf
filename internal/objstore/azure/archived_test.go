package azure_test

import (
	"net/http"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
)

// archivedTier checks that Head reports which objects are archived and unreadable.
func archivedTier(t *testing.T, srv *azuretest.Server) {
	p := proxytest.Start(t, srv.Origin)
	s := through(t, p, srv)
	for tier, archived := range map[string]bool{"": false, "Hot": false, "Cold": false, "Archive": true} {
		p.SetFault(proxytest.Once("HEAD", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Ms-Blob-Type", "BlockBlob")
			w.Header().Set("Content-Length", "10")
			if tier != "" {
				w.Header().Set("X-Ms-Access-Tier", tier)
			}
		}))
		if info, err := s.Head(t.Context(), "k"); err != nil || info.Size != 10 || info.Archived != archived {
			t.Errorf("%q: %+v, %v", tier, info, err)
		}
	}
}

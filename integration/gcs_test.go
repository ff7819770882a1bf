package integration

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore/gcs/gcstest"
)

// TestGoogleCloudStorage checks that segments are evicted to a Google Cloud Storage bucket, read
// back, and verified by `tierfs check`, before and after a restart.
func TestGoogleCloudStorage(t *testing.T) {
	t.Parallel()
	srv := gcstest.Start(t)
	settings := fmt.Sprintf("[store]\nbackend = \"gcs\"\nprefix = \"tierfs\"\n[store.gcs]\nbucket = %q\nendpoint = %q\n", srv.Bucket(nil), srv.Endpoint)
	p := newPlain(t, rig.Store{Name: "gcs", Settings: settings}, "", "orders", "large")
	for range 2 {
		p.mount()
		p.evict()
		if n := p.metric("tierfs_segments", "state", "remote"); n != 2*(segmentsOf-1) {
			t.Errorf("%v segments are remote", n)
		}
		for name := range p.logs {
			p.whole(name)
		}
		if findings := p.check("--deep"); len(findings) > 0 {
			t.Errorf("%q", findings)
		}
		p.stop()
	}
}

//go:build nightly

package tiering

import (
	"fmt"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
)

// TestGoogleCloudStorage checks that segments are evicted to a Google Cloud Storage bucket, read
// back, and verified by `tierfs check`, before and after a restart.
func TestGoogleCloudStorage(t *testing.T) {
	t.Parallel()
	srv := gcstest.Start(t)
	settings := fmt.Sprintf("[store]\nbackend = \"gcs\"\nprefix = \"tierfs\"\n[store.gcs]\nbucket = %q\nendpoint = %q\n", srv.Bucket(nil), srv.Endpoint)
	p := fixture.NewPlain(t, rig.Store{Name: "gcs", Settings: settings}, "", "orders", "large")
	for range 2 {
		p.Mount()
		p.Evict()
		if n := p.Metric("tierfs_segments", "state", "remote"); n != 2*(fixture.SegmentsPerPartition-1) {
			t.Errorf("%v segments are remote", n)
		}
		for name := range p.Logs {
			p.VerifySegment(name)
		}
		if findings := p.Check("--deep"); len(findings) > 0 {
			t.Errorf("%q", findings)
		}
		p.Stop()
	}
}

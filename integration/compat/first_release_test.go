//go:build nightly

package compat

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

// TestDataOfFirstReleaseOpens has 0.1.0 write a disk and a bucket, of which testdata has no sample.
func TestDataOfFirstReleaseOpens(t *testing.T) {
	p := fixture.NewPlain(t, fixture.FSStore(t), "", "orders")
	p.Daemon.SetBinary(fixture.BinaryOfCommit(t, release010))
	p.Mount()
	p.Evict()
	p.Stop()

	p.Daemon.SetBinary(fixture.Binary)
	p.Mount()
	if s := p.Status(); s.Segments["remote"] == 0 {
		t.Errorf("no segment is remote: %+v", s)
	}
	p.VerifyAll()
	p.Check()
}

//go:build nightly

package tiering

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
)

// TestAzure checks that the Azure settings work: segments are uploaded to Azure Blob Storage and
// read back, and `tierfs check` finds each object.
func TestAzure(t *testing.T) {
	t.Parallel()
	srv := azuretest.Start(t)
	store := rig.Store{
		Name: "azure",
		Settings: fmt.Sprintf("[store]\nbackend = \"azure\"\nprefix = \"kafka\"\n[store.azure]\naccount = %q\ncontainer = %q\nendpoint = %q\n",
			azuretest.Account, srv.Container(t), srv.Endpoint),
		Env: []string{"TIERFS_STORE_AZURE_ACCOUNT_KEY=" + azuretest.AccountKey},
	}
	p := fixture.NewPlain(t, store, "", "t")
	p.Mount()
	p.Evict()
	for name := range p.Logs {
		p.VerifySegment(name)
	}
	if remote, err := filepath.Glob(p.Path("t-0/*.remote")); err != nil || len(remote) != fixture.SegmentsPerPartition-1 {
		t.Errorf("%d segments are remote, %v", len(remote), err)
	}
	if n := p.Metric("tierfs_store_requests_total", "op", "get", "result", "ok"); n == 0 {
		t.Error("nothing was got from the store")
	}
	p.Stop()
}

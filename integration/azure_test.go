package integration

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore/azure/azuretest"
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
	p := newPlain(t, store, "", "t")
	p.mount()
	p.evict()
	for name := range p.logs {
		p.whole(name)
	}
	if remote, err := filepath.Glob(p.path("t-0/*.remote")); err != nil || len(remote) != segmentsOf-1 {
		t.Errorf("%d segments are remote, %v", len(remote), err)
	}
	if n := p.metric("tierfs_store_requests_total", "op", "get", "result", "ok"); n == 0 {
		t.Error("nothing was got from the store")
	}
	p.stop()
}

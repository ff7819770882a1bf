//go:build nightly

package azure_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/azuretest"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// TestAzurite runs all tests that need a real server. They share one server.
func TestAzurite(t *testing.T) {
	srv := azuretest.Start(t)
	storetest.Run(t, "store", func(t testing.TB) objstore.Store { return open(t, config(srv, srv.Container(t))) })
	for _, c := range []struct {
		name string
		run  func(*testing.T, *azuretest.Server)
	}{
		{"faults", faults}, {"auth_once", authOnce}, {"too_large", tooLarge}, {"head_faults", headFaults},
		{"list_faults", listFaults}, {"list_from", listFrom},
		{"delete_together", deleteTogether}, {"delete_kept", deleteKept},
		{"connections", connections}, {"probe", probe}, {"probe_unenforced", probeUnenforced},
		{"keys", aliasedKeys}, {"archived", archivedTier}, {"permissions", permissions},
		{"released_object", releasedObject}, {"soft_delete", softDelete},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, srv) })
	}
}

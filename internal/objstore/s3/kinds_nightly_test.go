//go:build nightly

package s3_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// Every kind of store passes the contract suite.
func TestKinds(t *testing.T) {
	for name, kind := range kinds {
		probed, _ := memory(t, kind)
		if _, err := objstore.Probe(t.Context(), probed, ""); err != nil {
			t.Fatal(err)
		}
		storetest.RunLight(t, name, func(t testing.TB) objstore.Store {
			s, _ := memory(t, kind)
			s.LearnFrom(probed)
			return s
		})
	}
}

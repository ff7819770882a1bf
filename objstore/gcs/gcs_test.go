package gcs_test

import (
	"testing"

	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/gcs"
	"github.com/tierfs/tierfs/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/objstore/storetest"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	// A dependency of the emulator in soak_test.go starts this goroutine and never stops it.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("go.opencensus.io/stats/view.(*worker).start"))
}

func open(t testing.TB, cfg gcs.Config) *gcs.Store {
	t.Helper()
	s, err := gcs.New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// The GCS client passes the contract suite of all stores, against a local server.
func TestStore(t *testing.T) {
	srv := gcstest.Start(t)
	storetest.Run(t, "gcs", func(t testing.TB) objstore.Store {
		return open(t, gcs.Config{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	})
}

package gcs_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/gcs"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		// A dependency of the emulator in soak_test.go starts this goroutine and never stops it.
		goleak.IgnoreTopFunction("go.opencensus.io/stats/view.(*worker).start"),
		// After an aborted upload, the test's server sleeps for 500 ms, even if it is closed.
		goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"),
	)
}

func open(t testing.TB, cfg location.GCS) *gcs.Store {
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
		return open(t, location.GCS{Bucket: srv.Bucket(nil), Endpoint: srv.Endpoint})
	})
}

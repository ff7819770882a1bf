//go:build soak

package gcs_test

import (
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/fsouza/fake-gcs-server/fakestorage"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// TestEmulator also runs the contract suite against a third-party emulator, fake-gcs-server. It has
// a build tag because the emulator scans all objects on every request, which takes a minute, and
// has many dependencies to compile.
func TestEmulator(t *testing.T) {
	fake, err := fakestorage.NewServerWithOptions(fakestorage.Options{NoListener: true})
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(fake.HTTPHandler())
	defer srv.Close()
	buckets := 0
	storetest.Run(t, "fake-gcs-server", func(t testing.TB) objstore.Store {
		buckets++
		name := fmt.Sprintf("bucket-%d", buckets)
		fake.CreateBucketWithOpts(fakestorage.CreateBucketOpts{Name: name})
		return open(t, location.GCS{Bucket: name, Endpoint: srv.URL})
	})
}

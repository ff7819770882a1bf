//go:build nightly

package s3_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// The S3 client passes the contract suite of all stores, against a local server.
func TestStore(t *testing.T) {
	srv := s3test.Start(t)
	storetest.Run(t, "s3", func(t testing.TB) objstore.Store { return open(t, config(srv, srv.Bucket(t))) })
}

//go:build system

package s3_test

import (
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// Uploads and reads have separate pools, and an idle connection is reused only until the idle
// timeout.
func TestConnections(t *testing.T) {
	srv := s3test.Start(t)
	proxytest.CheckPools(t, srv.Endpoint, func(p *proxytest.Proxy, idle time.Duration) objstore.Store {
		return through(t, p, srv, func(c *location.S3) { c.IdleTimeout = idle })
	})
}

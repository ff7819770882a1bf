package integration

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/rig"
	"github.com/tierfs/tierfs/objstore/s3/s3test"
)

// stores names every kind of store; open makes one that is empty and lives as long as the test.
var stores = []struct {
	name string
	open func(*testing.T) rig.Store
}{
	{"fs", fsStore},
	{"s3", func(t *testing.T) rig.Store { store, _ := s3Store(t); return store }},
}

func fsStore(t *testing.T) rig.Store { return rig.FS(t.TempDir()) }

// s3Store is a bucket of a real S3 server.
func s3Store(t *testing.T) (store rig.Store, endpoint string) {
	t.Helper()
	s := s3test.Start(t)
	return rig.S3(s.Endpoint, s3test.Region, s.Bucket(t), s3test.AccessKey, s3test.SecretKey, s.Dir), s.Endpoint
}

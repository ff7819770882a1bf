//go:build system

package backend_test

import (
	"io"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/backend"
	"github.com/tierfs/tierfs/internal/objstore/gcs/gcstest"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// Open gives a store that passes the probe, and a description of it without the secret
// key.
func TestOpen(t *testing.T) {
	srv, google := s3test.Start(t), gcstest.Start(t)
	for _, c := range []struct {
		name, says string
		cfg        location.Config
	}{
		{"fs", "fs:/", location.Config{Backend: "fs", FS: location.FS{Path: t.TempDir()}}},
		{"s3", "bucket-", location.Config{Backend: "s3", S3: location.S3{
			Bucket: srv.Bucket(t), Endpoint: srv.Endpoint, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey,
		}}},
		{"gcs", "gcs: bucket bucket-1 at http://", location.Config{Backend: "gcs", GCS: location.GCS{Bucket: google.Bucket(nil), Endpoint: google.Endpoint}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, what, err := backend.Open(t.Context(), c.cfg, nil)
			if err != nil {
				t.Fatal(err)
			}
			if closer, ok := s.(io.Closer); ok {
				defer closer.Close()
			}
			if !strings.Contains(what, c.says) || strings.Contains(what, s3test.SecretKey) {
				t.Errorf("description %q", what)
			}
			if _, err := objstore.Probe(t.Context(), s, "tierfs"); err != nil {
				t.Error(err)
			}
		})
	}
}

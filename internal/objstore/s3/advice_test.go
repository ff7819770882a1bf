package s3_test

import (
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// A probe that is denied several operations must not blame a cause that explains only one of them.
func TestProbeDoesNotContradictItself(t *testing.T) {
	for _, c := range []struct{ allowed, says, omits string }{
		{"", "access denied", "encryption"},
		{"s3:GetObject s3:ListBucket", "may read but not write", "encryption"},
		{"s3:DeleteObject", "s3:ListBucket", "may read"},
		{"s3:PutObject s3:GetObject s3:ListBucket", "only s3:DeleteObject is denied", "credentials lack"},
	} {
		s, m := memory(t, s3test.Kind{})
		m.Allow(strings.Fields(c.allowed)...)
		_, err := objstore.Probe(t.Context(), s, "p")
		wantErr(t, err, objstore.ErrAuth)
		if !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), c.omits) {
			t.Errorf("with %q: %v", c.allowed, err)
		}
	}
}

// A Kubernetes Secret that was made with echo ends with a line break.
func TestKeysWithALineBreak(t *testing.T) {
	bareEnvironment(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "access\n")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret\n")
	t.Setenv("AWS_SESSION_TOKEN", "token\r\n")
	m := s3test.StartMemory(t, s3test.Kind{})
	if err := putOne(t, open(t, location.S3{Bucket: s3test.Bucket, Endpoint: m.URL, Region: "r"})); err != nil {
		t.Error(err)
	}
}

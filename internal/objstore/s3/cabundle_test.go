package s3_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// The SDK reads AWS_CA_BUNDLE too when it searches for credentials, which it does only on demand.
func TestCABundleInAnyFormat(t *testing.T) {
	t.Setenv("AWS_CA_BUNDLE", "../../truststore/testdata/all.jks")
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	open(t, location.S3{Bucket: "b", Region: "r", Endpoint: "https://127.0.0.1:1"})
}

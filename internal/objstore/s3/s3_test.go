package s3_test

import (
	"fmt"
	"net/http"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/proxytest"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

func TestMain(m *testing.M) {
	os.Unsetenv("AWS_CA_BUNDLE") // every store would read this machine's bundle
	goleak.VerifyTestMain(m)
}

func config(srv *s3test.Server, bucket string) location.S3 {
	return location.S3{
		Bucket: bucket, Region: s3test.Region, Endpoint: srv.Endpoint,
		AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey,
	}
}

func open(t testing.TB, cfg location.S3) *s3.Store {
	t.Helper()
	s, err := s3.New(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// errorHandler answers with an S3 error.
func errorHandler(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>said by the test</Message></Error>", code)
	}
}

// through returns a store that reaches the server through p.
func through(t testing.TB, p *proxytest.Proxy, srv *s3test.Server, change ...func(*location.S3)) *s3.Store {
	cfg := config(srv, srv.Bucket(t))
	cfg.Endpoint = p.URL
	for _, f := range change {
		f(&cfg)
	}
	return open(t, cfg)
}

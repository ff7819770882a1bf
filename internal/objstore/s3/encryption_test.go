package s3_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// refusing returns a store that responds with an error to the requests that match.
func refusing(t *testing.T, sse string, status int, code string, matches func(*http.Request) bool) *s3.Store {
	m := s3test.StartMemory(t, s3test.Kind{})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !matches(r) {
			m.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
	}))
	t.Cleanup(srv.Close)
	return open(t, location.S3{Bucket: s3test.Bucket, Endpoint: srv.URL, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey, SSE: sse})
}

func TestPolicyRequiresEncryption(t *testing.T) {
	for sse, want := range map[string]string{"": "store.s3.sse is not set", "AES256": "another store.s3.sse", "aws:kms": "<nil>"} {
		s := refusing(t, sse, http.StatusForbidden, "AccessDenied", func(r *http.Request) bool {
			return r.Method == http.MethodPut && r.Header.Get("X-Amz-Server-Side-Encryption") != "aws:kms"
		})
		_, err := objstore.Probe(t.Context(), s, "p")
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, " lack ") {
			t.Errorf("with %q: %s", sse, got)
		}
	}
}

// The advice of `tierfs status` depends on the kind of the error and on the code in its message.
func TestKeyServiceErrors(t *testing.T) {
	for code, want := range map[string]error{"KMS.DisabledException": transport.ErrRefused, "KMS.ThrottlingException": objstore.ErrThrottled} {
		s := refusing(t, "", http.StatusBadRequest, code, func(*http.Request) bool { return true })
		_, err := s.GetRange(t.Context(), "k", 0, 1)
		wantErr(t, err, want)
		checkLine(t, err, code)
	}
}

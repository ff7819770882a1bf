package s3_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
)

// A bucket that refuses to overwrite locked objects fails the probe, and each error blames the lock.
func TestObjectLock(t *testing.T) {
	for _, c := range []struct {
		status        int
		code, message string
	}{
		{403, "AccessDenied", "Access Denied because object protected by object lock."},
		{400, "InvalidRequest", "Object is WORM protected and cannot be overwritten"},
	} {
		t.Run(c.code, func(t *testing.T) {
			m := s3test.StartMemory(t, s3test.Kind{})
			refusal := fmt.Sprintf("<Error><Key>k</Key><Code>%s</Code><Message>%s</Message></Error>", c.code, c.message)
			refused := 0
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				exists := slices.Contains(m.Keys(), strings.TrimPrefix(r.URL.Path, "/"+s3test.Bucket+"/"))
				switch {
				case r.Method == http.MethodPost && slices.Contains(m.Keys(), "k"):
					fmt.Fprintf(w, "<DeleteResult>%s</DeleteResult>", refusal)
				case r.Method == http.MethodPut && exists:
					refused++
					_, _ = io.Copy(io.Discard, r.Body)
					http.Error(w, refusal, c.status)
				default:
					m.ServeHTTP(w, r)
				}
			}))
			defer srv.Close()
			cfg := location.S3{Bucket: s3test.Bucket, Endpoint: srv.URL, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey}
			s := open(t, cfg)

			_, probeErr := objstore.Probe(t.Context(), s, "p")
			wantErr(t, putOne(t, s), nil)
			overwriteErr := putOne(t, open(t, cfg)) // a new client might take the refusal for another dialect
			deleteErr := s.Delete(t.Context(), "k", "other")

			for _, err := range []error{probeErr, overwriteErr, deleteErr} {
				checkLine(t, err, "the bucket's Object Lock", c.message)
				if errors.Is(err, objstore.ErrAuth) || strings.Contains(err.Error(), "store.s3.sse") {
					t.Errorf("the credentials or the encryption are blamed: %v", err)
				}
			}
			if refused != 2 {
				t.Errorf("%d overwrites were sent, want 2", refused)
			}
		})
	}
}

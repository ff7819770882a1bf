package s3_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// The responses to PUT and HEAD yield the days of the rule, although the store rounds the expiry up.
func TestAnnouncedExpiry(t *testing.T) {
	const (
		header = `expiry-date="Sun, 01 Feb 2026 00:00:00 GMT", rule-id="old%20logs"`
		rule   = `lifecycle rule "old logs" deletes objects after 30 days`
	)
	for _, c := range []struct{ stored, header, want string }{
		{"Thu, 01 Jan 2026 12:00:00 GMT", header, "[" + rule + " " + rule + "]"},
		{"Thu, 01 Jan 2026 00:00:00 GMT", header, "[<nil> " + rule + "]"}, // the PUT may have begun on the day before
		{"Thu, 01 Jan 2026 12:00:00 GMT", "NotImplemented", "[<nil> <nil>]"},
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for name, value := range map[string]string{"ETag": `"1"`, "Date": c.stored, "Last-Modified": c.stored, "X-Amz-Expiration": c.header} {
				w.Header().Set(name, value)
			}
		}))
		t.Cleanup(srv.Close)
		s := open(t, location.S3{Bucket: "b", Endpoint: srv.URL, AccessKey: "a", SecretKey: "s"})
		result, putErr := s.Put(t.Context(), "k", objstore.BytesBody(nil), objstore.PutOptions{})
		info, headErr := s.Head(t.Context(), "k")
		got := []*objstore.LifecycleRule{result.Expiration, info.Expiration}
		if putErr != nil || headErr != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%+v: got %v, %v, %v", c, got, putErr, headErr)
		}
	}
}

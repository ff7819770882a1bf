package s3_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// XML allows the C1 control characters, such as U+009B, with which a terminal's commands begin.
func TestErrorsHaveNoControlCharacters(t *testing.T) {
	const fault = "<Code>c\u009b2J</Code><Message>m\u009b2J</Message>"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/xml")
		if r.URL.Query().Has("delete") {
			_, _ = w.Write([]byte("<DeleteResult><Error><Key>k\u009b2J</Key>" + fault + "</Error></DeleteResult>"))
			return
		}
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte("<Error>" + fault + "</Error>"))
	}))
	defer server.Close()
	s := open(t, location.S3{Bucket: "bucket", Region: "r", Endpoint: server.URL, AccessKey: "a", SecretKey: "s"})

	_, errGet := s.GetRange(t.Context(), "k", 0, 1)
	for _, err := range []error{errGet, s.Delete(t.Context(), "a", "b")} {
		if err == nil || !strings.Contains(err.Error(), "m\ufffd2J") || strings.ContainsFunc(err.Error(), unicode.IsControl) {
			t.Errorf("the error is %q", err)
		}
	}
}

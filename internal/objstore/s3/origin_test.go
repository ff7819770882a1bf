package s3_test

import (
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// An error names the variable or the profile that gave the wrong value, not a setting that is unset.
func TestErrorNamesTheOrigin(t *testing.T) {
	for _, c := range []struct {
		code, want string
		profile    bool
	}{
		{"SignatureDoesNotMatch", "AWS_SECRET_ACCESS_KEY: ", false},
		{"InvalidAccessKeyId", "AWS_ACCESS_KEY_ID: ", false},
		{"SignatureDoesNotMatch", "the secret key (profile): ", true},
		{"IllegalLocationConstraintException", "AWS_REGION: ", false},
		{"IncorrectEndpoint", "AWS_ENDPOINT_URL_S3: ", false},
	} {
		t.Run(c.want, func(t *testing.T) {
			srv := httptest.NewServer(errorHandler(403, c.code))
			defer srv.Close()
			bareEnvironment(t)
			t.Setenv("AWS_REGION", "eu-west-1")
			t.Setenv("AWS_ENDPOINT_URL_S3", srv.URL)
			if c.profile {
				file := filepath.Join(t.TempDir(), "credentials")
				if err := os.WriteFile(file, []byte("[default]\naws_access_key_id=a\naws_secret_access_key=wrong-secret\n"), 0o600); err != nil {
					t.Fatal(err)
				}
				t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
			} else {
				t.Setenv("AWS_ACCESS_KEY_ID", "a")
				t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong-secret")
			}
			s := open(t, location.S3{Bucket: "b"})
			if !strings.Contains(s.String(), srv.URL) { // no request may leave this machine
				t.Fatalf("the store is %s", s)
			}
			_, err := s.Put(t.Context(), "k", body(1, 1), objstore.PutOptions{})
			checkLine(t, err, c.want)
			if strings.Contains(err.Error(), "store.s3.") {
				t.Errorf("a setting that is not set is blamed: %v", err)
			}
		})
	}
}

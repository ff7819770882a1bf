//go:build system

package s3_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// Errors of external credential sources do not repeat the source's response.
func TestSecrets(t *testing.T) {
	printed := filepath.Join(t.TempDir(), "printed")
	replace(t, printed, `{"Version": 1, "AccessKeyId": "KEY", "SecretAccessKey": "wrong-secret"`)
	container := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "wrong-secret was sent", http.StatusForbidden)
	}))
	defer container.Close()
	for name, c := range map[string]struct {
		config, url string
		says        []string
	}{
		"printed":   {"credential_process = cat " + printed, "", []string{"store.s3.access_key", "credential_process", "aws sts"}},
		"fails":     {"credential_process = cat " + printed + "; exit 3", "", []string{"credential_process", "exit status 3"}},
		"container": {"", container.URL, []string{"container service", "403"}},
	} {
		t.Run(name, func(t *testing.T) {
			bareEnvironment(t)
			file := filepath.Join(t.TempDir(), "config")
			if err := os.WriteFile(file, []byte("[default]\n"+c.config+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Setenv("AWS_CONFIG_FILE", file)
			t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", c.url)
			s := open(t, location.S3{Bucket: "b", Endpoint: "http://127.0.0.1:1"})
			_, err := s.Head(t.Context(), "k")
			wantErr(t, err, objstore.ErrAuth)
			checkLine(t, err, c.says...)
		})
	}
}

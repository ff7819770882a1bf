//go:build system

package gcs_test

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// Errors of external credential sources do not repeat the source's response.
func TestTokenElsewhere(t *testing.T) {
	c := startCloud(t)
	t.Setenv("GOOGLE_EXTERNAL_ACCOUNT_ALLOW_EXECUTABLES", "1")
	printed := filepath.Join(c.dir, "printed")
	if err := os.WriteFile(printed, []byte(`{"version": 1, "id_token": "secret"`), 0o600); err != nil {
		t.Fatal(err)
	}
	refuses := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "the secret was secret", status) }
	}
	program := func(command string) map[string]any {
		return map[string]any{"executable": map[string]any{"command": command, "timeout_millis": 30_000}}
	}
	for name, f := range map[string]struct {
		source map[string]any
		sts    http.HandlerFunc
		want   error
		says   []string
	}{
		"printed":            {program("cat " + printed), nil, objstore.ErrAuth, []string{"external_account", "gcloud"}},
		"fails":              {program("false"), nil, objstore.ErrAuth, []string{"external_account", "exit status 1"}},
		"url_refuses":        {map[string]any{"url": c.URL + "/token"}, refuses(403), objstore.ErrAuth, []string{"external_account", "returned 403"}},
		"url_is_unavailable": {map[string]any{"url": c.URL + "/token"}, refuses(503), objstore.ErrTransient, []string{"external_account", "returned 503"}},
		"file_is_gone":       {map[string]any{"file": "/none/such"}, nil, objstore.ErrAuth, []string{"external_account", "/none/such"}},
	} {
		t.Run(name, func(t *testing.T) {
			c.set(func() { c.sts = f.sts })
			b, err := json.Marshal(map[string]any{
				"type": "external_account", "audience": "a", "subject_token_type": "urn:ietf:params:oauth:token-type:id_token",
				"token_url": c.URL + "/token", "credential_source": f.source,
			})
			if err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(c.dir, "external.json")
			if err := os.WriteFile(file, b, 0o600); err != nil {
				t.Fatal(err)
			}
			_, err = c.open(t, file).Head(t.Context(), "k")
			wantErr(t, err, f.want)
			checkLine(t, err, f.says...)
		})
	}
}

package backend_test

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/backend"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// TestEveryStore checks that each kind of store in package location can be opened, and that its
// package runs the contract suite.
func TestEveryStore(t *testing.T) {
	dirs := map[string]string{"fs": "dirstore"} // others are named as in the settings
	for _, name := range location.Kinds() {
		if _, _, err := backend.Open(t.Context(), location.Config{Backend: name}, nil); err == nil || !strings.Contains(err.Error(), "store."+name+".") {
			t.Errorf("%s without settings: %v; want the name of one that is missing", name, err)
		}
		files, err := filepath.Glob(filepath.Join("..", cmp.Or(dirs[name], name), "*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(files, func(file string) bool {
			code, err := os.ReadFile(file)
			return err == nil && strings.Contains(string(code), "storetest.Run(")
		}) {
			t.Errorf("no test of %s calls storetest.Run", name)
		}
	}
}

// Opening an Azure store needs no server, and its description names container, account
// and endpoint.
func TestOpenAzure(t *testing.T) {
	s, what, err := backend.Open(t.Context(), location.Config{Backend: "azure", Azure: location.Azure{
		Account: "account", Container: "container", Endpoint: "http://127.0.0.1:1/account", AccountKey: "c2VjcmV0",
	}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if want := "azure: container container of account account at http://127.0.0.1:1/account"; what != want {
		t.Errorf("%q, want %q", what, want)
	}
	if err := s.(io.Closer).Close(); err != nil {
		t.Error(err)
	}
}

// Incomplete or wrong settings of a store give one line that names the setting.
func TestOpenFails(t *testing.T) {
	for _, c := range []struct {
		name string
		cfg  location.Config
		want string
	}{
		{"none", location.Config{}, "store.backend"},
		{"unknown", location.Config{Backend: "tape"}, "store.backend"},
		{"azure_no_account", location.Config{Backend: "azure"}, "store.azure.account"},
		{"azure_no_container", location.Config{Backend: "azure", Azure: location.Azure{Account: "account"}}, "store.azure.container"},
		{"azure_proxy", location.Config{Backend: "azure", Proxy: "::", Azure: location.Azure{Account: "account", Container: "container", AccountKey: "c2VjcmV0"}}, "store.proxy"},
		{"fs_no_path", location.Config{Backend: "fs"}, "store.fs.path"},
		{"fs_missing", location.Config{Backend: "fs", FS: location.FS{Path: "/none/such"}}, "store.fs.path: directory /none/such"},
		{"s3_no_bucket", location.Config{Backend: "s3"}, "store.s3.bucket"},
		{"gcs_no_bucket", location.Config{Backend: "gcs"}, "store.gcs.bucket"},
		{"gcs_no_file", location.Config{Backend: "gcs", GCS: location.GCS{Bucket: "b", CredentialsFile: "/none/such"}}, "store.gcs.credentials_file"},
		{"s3_half_a_key", location.Config{Backend: "s3", S3: location.S3{Bucket: "b", AccessKey: "a"}}, "store.s3.secret_key"},
		{"s3_proxy", location.Config{Backend: "s3", Proxy: "::", S3: location.S3{Bucket: "b", AccessKey: "a", SecretKey: "s", Region: "r"}}, "store.proxy"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, _, err := backend.Open(t.Context(), c.cfg, nil)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%v; want one line with %q", err, c.want)
			}
		})
	}
}

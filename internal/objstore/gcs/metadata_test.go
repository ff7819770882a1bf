package gcs_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// useMetadataServer leaves a server with the given handler as the only source of credentials.
func useMetadataServer(t *testing.T, handler http.HandlerFunc) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	t.Setenv("GCE_METADATA_HOST", strings.TrimPrefix(server.URL, "http://"))
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", "")
	t.Setenv("HOME", t.TempDir())
}

// A search that misses the metadata server is repeated, and one that finds it is not.
func TestMetadataServerIsFoundLate(t *testing.T) {
	c := startCloud(t)
	useMetadataServer(t, c.token)
	s := c.open(t, "")
	searches := 0
	s.SetMetadataSearch(func() bool {
		searches++
		return searches == 2
	})

	_, err := s.Put(t.Context(), "k", body(1, 1), absent)
	if err != nil { // the immediate retry after a renewal has the second search
		t.Fatal(err)
	}
	s.ForgetCredentials()
	_, err = s.Head(t.Context(), "k")
	if err != nil || searches != 2 {
		t.Errorf("%d searches: %v", searches, err)
	}
}

func TestNoMetadataServer(t *testing.T) {
	c := startCloud(t)
	useMetadataServer(t, c.token)
	s := c.open(t, "")
	s.SetMetadataSearch(func() bool { return false })

	_, err := s.Head(t.Context(), "k")
	wantErr(t, err, objstore.ErrAuth)
	checkLine(t, err, "no credentials (Application Default Credentials")
}

// The file of gcloud takes precedence over the metadata server.
func TestFileOfGcloud(t *testing.T) {
	c := startCloud(t)
	useMetadataServer(t, func(http.ResponseWriter, *http.Request) { t.Error("the metadata server got a request") })
	dir := filepath.Join(os.Getenv("HOME"), ".config", "gcloud")
	wantErr(t, os.MkdirAll(dir, 0o700), nil)
	wantErr(t, os.Rename(c.account(t, "a"), filepath.Join(dir, "application_default_credentials.json")), nil)

	wantErr(t, storetest.ErrOf(c.open(t, "").Put(t.Context(), "k", body(1, 1), absent)), nil)
}

// An overloaded metadata server does not mean that there are no credentials.
func TestMetadataServerFails(t *testing.T) {
	c := startCloud(t)
	useMetadataServer(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "secret", http.StatusTooManyRequests) })

	_, err := c.open(t, "").Head(t.Context(), "k")
	wantErr(t, err, objstore.ErrTransient)
	checkLine(t, err, "the metadata server", "returned 429")
}

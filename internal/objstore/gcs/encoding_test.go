package gcs_test

import (
	"os"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/location"
	"github.com/tierfs/tierfs/internal/testutil/texttest"
)

func TestCredentialsFileAsSaved(t *testing.T) {
	c := startCloud(t)
	file := c.account(t, "a")
	key, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range texttest.Variants(string(key)) {
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		s := open(t, location.GCS{Bucket: c.store.Bucket(nil), Endpoint: c.URL, CAFile: c.ca, CredentialsFile: file})
		if _, err := s.Put(t.Context(), "k", body(7, 1000), absent); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

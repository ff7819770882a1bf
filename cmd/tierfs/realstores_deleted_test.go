//go:build stores

package main

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/testutil/realstores"
)

func TestRealStoresKeepDeleted(t *testing.T) {
	server := realstores.MinIO(t)
	bucket := server.Bucket(t, true)
	store := openBucket(t, server, bucket)
	keeps := func(dir string) []objstore.Kept {
		kept, err := store.KeepsDeleted(t.Context(), dir)
		must(t, err)
		return kept
	}
	server.Do(t, http.MethodPut, "/"+bucket+"/live/k", "data")
	server.Do(t, http.MethodPut, "/"+bucket+"/deleted/k", "data")
	must(t, store.Delete(t.Context(), "deleted/k"))
	server.Do(t, http.MethodPut, "/"+bucket+"?versioning", "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>")

	if kept := keeps("live"); kept != nil {
		t.Errorf("without noncurrent versions: %v", kept)
	}
	if kept := keeps("deleted"); !slices.Equal(kept, []objstore.Kept{{What: objstore.NoncurrentVersions}}) {
		t.Errorf("without a rule: %v", kept)
	}
	setRule(t, server, bucket, "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>")
	if kept := keeps("deleted"); len(kept) != 1 || time.Until(kept[0].Until).Round(objstore.Day) != objstore.Days(5) {
		t.Errorf("with a rule: %v", kept)
	}
}

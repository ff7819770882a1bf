package storeconn

import (
	"net/http"
	"net/http/httptest"
	"path"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/s3/s3test"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// The first GET never gets a response. Unlike a retry, a hedged request arrives while it still
// waits.
func TestReadOnlyCommandsHedge(t *testing.T) {
	memory := s3test.StartMemory(t, s3test.Kind{})
	var gets atomic.Int32
	var first atomic.Pointer[http.Request]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && path.Base(r.URL.Path) == "late" {
			gets.Add(1)
			if first.CompareAndSwap(nil, r) {
				<-r.Context().Done()
				return
			}
			if first.Load().Context().Err() != nil {
				t.Error("the second GET has waited for the end of the first")
			}
		}
		memory.ServeHTTP(w, r)
	}))
	defer server.Close()

	c := config.Default()
	c.Store.Backend, c.Store.S3.Bucket, c.Store.S3.Endpoint = "s3", s3test.Bucket, server.URL
	c.Store.S3.Region, c.Store.S3.AccessKey, c.Store.S3.SecretKey = "r", "key", "secret"
	must(t, With(t.Context(), c, NoVolume, func(s *bucket.Bucket, _ string) error {
		return storetest.ErrOf(s.Put(t.Context(), "late", objstore.BytesBody([]byte("x")), objstore.PutOptions{}))
	}))
	must(t, With(t.Context(), c, ReadOnly, func(s *bucket.Bucket, _ string) error {
		_, err := objstore.ReadAll(t.Context(), s, "late", 1)
		return err
	}))
	if gets.Load() != 2 {
		t.Errorf("got %d GETs", gets.Load())
	}
}

package azure_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/location"
)

// listedBy is a bucket whose listings come from another store, because the mock can only list.
type listedBy struct {
	objstore.Store
	lister objstore.Store
}

func (s listedBy) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	page, err := s.lister.List(ctx, prefix, after, opts)
	if err != nil {
		return page, err
	}

	for i, o := range page.Objects {
		if strings.HasSuffix(o.Key, "/") { // a directory in a delimited listing
			continue
		}
		page.Objects[i], err = s.Head(ctx, o.Key)
		if err != nil {
			return page, err
		}
	}
	return page, nil
}

// Every recovery command reads the store through the catalog. The page sizes make a page end on each
// key in turn.
func TestCatalogInHierarchicalNamespace(t *testing.T) {
	const partitions = 3
	raw := catalogtest.New(t)
	replica := raw.Replica("a", 1, 0)
	for n := range partitions {
		replica.Log(fmt.Sprint("t-", n)).Upload(0, 10, 20).Tail(20, 30)
	}
	replica.PutManifests()
	replica.Backup()

	keys := raw.Keys()
	for pageSize := 1; pageSize <= len(keys); pageSize++ {
		server := httptest.NewServer(&hierarchy{keys: keys, pageSize: pageSize})
		defer server.Close()
		account := open(t, location.Azure{Account: "account", Container: "container", AccountKey: "a2V5", Endpoint: server.URL})

		c, err := catalog.Open(t.Context(), catalog.Options{
			Store: bucket.Plain(listedBy{raw, account}), Prefix: catalogtest.Prefix, SharePrefix: catalogtest.Prefix,
		})
		if err != nil {
			t.Fatalf("pages of %d: %v", pageSize, err)
		}
		for n := range partitions {
			l, err := c.OpenLog(t.Context(), catalog.ReadQuery{Partition: catalog.Partition{Name: fmt.Sprint("t-", n)}})
			if err != nil {
				t.Fatalf("pages of %d: %v", pageSize, err)
			}
			if len(l.Segments) != 2 || len(l.Findings()) > 0 {
				t.Errorf("pages of %d: t-%d has %d segments, and the findings %v", pageSize, n, len(l.Segments), l.Findings())
			}
		}
	}
}

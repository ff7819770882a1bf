package catalog

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
)

// stalled is a store that returns empty pages which are not the last, until it gives up.
type stalled struct {
	objstore.Store
	requests atomic.Int64
}

func (s *stalled) List(context.Context, string, string, objstore.ListOptions) (objstore.Page, error) {
	if s.requests.Add(1) > 100 {
		return objstore.Page{}, errors.New("the listing does not end")
	}
	return objstore.Page{More: true}, nil
}

func TestListingWithoutProgress(t *testing.T) {
	if _, err := Open(t.Context(), Options{Store: bucket.Plain(&stalled{}), Prefix: "p"}); !errors.Is(err, objstore.ErrListing) {
		t.Error(err)
	}
}

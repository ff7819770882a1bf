package check

import (
	"context"
	"errors"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// stalled is a store that returns an empty page which is not the last. A second request fails.
type stalled struct {
	objstore.Store
	listed bool
}

func (s *stalled) List(context.Context, string, string, objstore.ListOptions) (objstore.Page, error) {
	if s.listed {
		return objstore.Page{}, errors.New("the request was repeated")
	}
	s.listed = true
	return objstore.Page{More: true}, nil
}

func TestListingWithoutProgress(t *testing.T) {
	c := newChecked(t)
	newRepairer := func() *repairer {
		r := &repairer{ctx: t.Context(), c: &checker{registry: map[marker.Incarnation]bucket.Registration{c.inc: {Prefix: c.prefix()}}}}
		r.Store = bucket.Plain(&stalled{Store: c.store})
		return r
	}
	errs := map[string]error{}
	_, _, errs["check"] = c.run(func(o *Options) { o.Store = bucket.Plain(&stalled{Store: c.store}) })
	_, errs["registry entry"] = newRepairer().keysOf("p/v", c.inc, "")
	_, errs["marker"] = newRepairer().uploadsOf(c.inc, 0)
	for name, err := range errs {
		if !errors.Is(err, objstore.ErrListing) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

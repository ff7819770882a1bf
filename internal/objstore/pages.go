package objstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// ErrListing means that a listing is inconsistent, or omits existing objects.
var ErrListing = errors.New("the store's listing is inconsistent or stale")

// NextPage is [Store.List] for callers that draw conclusions from missing keys. It fails with
// [ErrListing] unless the page has the requested keys in ascending order, because a listing that
// restarts or covers another prefix would misrepresent the store.
func NextPage(ctx context.Context, s Store, prefix, after string, opts ListOptions) (Page, error) {
	page, err := s.List(ctx, prefix, after, opts)
	if err != nil {
		return Page{}, err
	}
	last := after
	for _, o := range page.Objects {
		if o.Key <= last || !strings.HasPrefix(o.Key, prefix) {
			return Page{}, fmt.Errorf("%w: it returned %q after %q", ErrListing, o.Key, last)
		}
		last = o.Key
	}
	if page.More && len(page.Objects) == 0 {
		return Page{}, fmt.Errorf("%w: an empty page after %q that is not the last", ErrListing, after)
	}
	return page, nil
}

// EachPage calls each for every non-empty page of the listing of prefix. It stops at the first
// error from [NextPage] or each, and returns that error.
func EachPage(ctx context.Context, s Store, prefix string, each func([]Info) error) error {
	for after := ""; ; {
		page, err := NextPage(ctx, s, prefix, after, ListOptions{})
		if err == nil && len(page.Objects) > 0 {
			err = each(page.Objects)
		}
		if err != nil || !page.More {
			return err
		}
		after = page.Objects[len(page.Objects)-1].Key
	}
}

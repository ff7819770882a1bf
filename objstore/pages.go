package objstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// ErrListing means that a listing cannot be right, or does not show what is there.
var ErrListing = errors.New("the store's listing is inconsistent or stale")

// NextPage is [Store.List] for what is concluded from keys that a listing lacks. It fails with [ErrListing] if the page does not have the keys that were asked
// for, in their order: a listing that begins anew, or is of something else, would show a store as it is not.
func NextPage(ctx context.Context, s Store, prefix, after string) (Page, error) {
	page, err := s.List(ctx, prefix, after)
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

// EachPage calls each for every page of the listing of a prefix that has objects. Errors are those of [NextPage] and of each, which ends the listing.
func EachPage(ctx context.Context, s Store, prefix string, each func([]Info) error) error {
	for after := ""; ; {
		page, err := NextPage(ctx, s, prefix, after)
		if err == nil && len(page.Objects) > 0 {
			err = each(page.Objects)
		}
		if err != nil || !page.More {
			return err
		}
		after = page.Objects[len(page.Objects)-1].Key
	}
}

package objstore_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore"
)

// A listing that omits keys, has foreign keys, or restarts must not be trusted.
func TestEachPage(t *testing.T) {
	page := func(more bool, keys ...string) objstore.Page {
		p := objstore.Page{More: more}
		for _, key := range keys {
			p.Objects = append(p.Objects, objstore.Info{Key: key})
		}
		return p
	}
	unreachable := errors.New("unreachable")
	for name, c := range map[string]struct {
		pages pages
		want  []string
		err   error
	}{
		"nothing":            {pages{page(false)}, nil, nil},
		"several":            {pages{page(true, "a/1", "a/2"), page(false, "a/3")}, []string{"a/1", "a/2", "a/3"}, nil},
		"an empty last one":  {pages{page(true, "a/1"), page(false)}, []string{"a/1"}, nil},
		"an empty first one": {pages{page(true), page(false, "a/1")}, nil, objstore.ErrListing},
		"restarts":           {pages{page(true, "a/1", "a/2"), page(false, "a/1", "a/2")}, []string{"a/1", "a/2"}, objstore.ErrListing},
		"other keys":         {pages{page(false, "a/1", "b/1")}, nil, objstore.ErrListing},
		"fails":              {pages{page(true, "a/1")}, []string{"a/1"}, unreachable},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			err := objstore.EachPage(t.Context(), &listed{pages: c.pages, end: unreachable}, "a/", func(of []objstore.Info) error {
				for _, o := range of {
					got = append(got, o.Key)
				}
				return nil
			})
			if !errors.Is(err, c.err) || !slices.Equal(got, c.want) {
				t.Errorf("%v, %v", got, err)
			}
		})
	}
}

type pages []objstore.Page

// listed is a store that only lists.
type listed struct {
	objstore.Store
	pages
	end error
}

func (l *listed) List(context.Context, string, string, objstore.ListOptions) (objstore.Page, error) {
	if len(l.pages) == 0 {
		return objstore.Page{}, l.end
	}
	next := l.pages[0]
	l.pages = l.pages[1:]
	return next, nil
}

package azure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/tierfs/tierfs/internal/base/delimiter"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/azure/form"
	"github.com/tierfs/tierfs/objstore/wire"
)

// List implements objstore.Store with List Blobs. It drops directories, keys up to after and keys
// outside prefix from the response. It fails with ErrUnsupported if the keys ascend neither in byte
// order nor in the order of a hierarchical namespace, because such a listing may be incomplete.
func (s *Store) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	var page objstore.Page
	err := s.creds.Try(func() (err error) {
		if delimiter.Allowed(ctx, after) {
			page, err = s.listDelimited(ctx, prefix)
			return err
		}
		page, err = s.list(ctx, prefix, after)
		return err
	})
	return page, err
}

// listDelimited returns the objects and directories directly below a prefix if one response has them
// all, and otherwise an ordinary first page.
func (s *Store) listDelimited(ctx context.Context, prefix string) (objstore.Page, error) {
	q := listQuery(prefix)
	q.Set("delimiter", "/")
	in, err := s.listPage(ctx, q)
	if err != nil {
		return objstore.Page{}, s.failure(ctx, "list", prefix, err)
	}
	if in.Next != "" {
		return s.list(ctx, prefix, "")
	}
	var entries []objstore.Info
	for _, o := range in.Blobs {
		entry := objstore.Info{Key: o.Name, Size: o.Size, Modified: o.Modified}
		if o.Directory {
			entry = objstore.Info{Key: strings.TrimSuffix(o.Name, "/") + "/"}
		}
		entries = append(entries, entry)
	}
	return objstore.Page{Objects: delimiter.Sorted(prefix, entries)}, nil
}

func (s *Store) list(ctx context.Context, prefix, after string) (objstore.Page, error) {
	if allBefore(prefix, after) {
		return objstore.Page{}, nil
	}
	if after < prefix {
		after = ""
	}
	page, err := s.scan(ctx, prefix, after)
	if err != nil || (s.flat.Load() && !s.hierarchical.Load()) {
		return page, err
	}
	return s.inByteOrder(ctx, prefix, after, page)
}

// allBefore reports whether every key with the prefix sorts before after.
func allBefore(prefix, after string) bool {
	return after > prefix && !strings.HasPrefix(after, prefix)
}

func listQuery(prefix string) url.Values {
	q := url.Values{"restype": {"container"}, "comp": {"list"}, "maxresults": {strconv.Itoa(objstore.PageSize)}}
	if prefix != "" {
		q.Set("prefix", prefix)
	}
	return q
}

// scan returns the first keys above after in the service's own order. A page with More is not empty.
func (s *Store) scan(ctx context.Context, prefix, after string) (objstore.Page, error) {
	q := listQuery(prefix)
	if after > prefix {
		q.Set("startFrom", after)
	}
	for {
		in, err := s.listPage(ctx, q)
		if err != nil {
			return objstore.Page{}, s.failure(ctx, "list", prefix, err)
		}
		if err := s.checkOrder(in); err != nil {
			return objstore.Page{}, fmt.Errorf("list %s: %w", prefix, err)
		}
		page := objstore.Page{More: in.Next != ""}
		for _, o := range in.Blobs {
			if !o.Directory && o.Name > after && strings.HasPrefix(o.Name, prefix) {
				page.Objects = append(page.Objects, objstore.Info{Key: o.Name, Size: o.Size, Modified: o.Modified})
			}
		}
		if len(page.Objects) > 0 || !page.More {
			return page, nil
		}
		q.Set("marker", in.Next)
		if from := afterSiblings(in.Blobs, after); from > q.Get("startFrom") {
			q.Set("startFrom", from)
			q.Del("marker")
		}
	}
}

// listPage requests one page of a listing. A response that is not a listing is an error, so that it
// is not mistaken for an empty listing.
func (s *Store) listPage(ctx context.Context, q url.Values) (form.Listing, error) {
	_, body, err := s.query(ctx, s.put, http.MethodGet, s.containerURL()+"?"+strings.ReplaceAll(q.Encode(), "+", "%20"))
	if err != nil {
		return form.Listing{}, err
	}
	l, err := form.ParseListing(body)
	if err != nil {
		return l, errForeign
	}
	return l, nil
}

// Delete implements objstore.Store with concurrent Delete Blob requests, one per key. The service's
// batch API would only save round trips.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return err
		}
	}
	return wire.DeleteEach(keys, func(key string) error { return s.deleteOne(ctx, key) })
}

func (s *Store) deleteOne(ctx context.Context, key string) error {
	err := s.creds.Try(func() error {
		req, err := request(ctx, http.MethodDelete, s.objectURL(key), nil)
		if err == nil {
			_, _, err = s.roundTrip(s.put, req, http.StatusAccepted)
		}
		return s.failure(ctx, "delete", key, err)
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

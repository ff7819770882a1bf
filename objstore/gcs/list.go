package gcs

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
	"github.com/tierfs/tierfs/objstore/gcs/form"
	"github.com/tierfs/tierfs/objstore/wire"
)

// List implements objstore.Store. It drops after itself, which the service includes, and any other
// keys that were not requested. It fails with ErrUnsupported if the keys do not ascend, because
// such a listing may be incomplete.
func (s *Store) List(ctx context.Context, prefix, after string) (objstore.Page, error) {
	var page objstore.Page
	err := s.creds.renewable.Try(func() (err error) {
		if delimiter.Allowed(ctx, after) {
			page, err = s.listDelimited(ctx, prefix)
			return err
		}
		page, err = s.listOnce(ctx, prefix, after, objstore.PageSize)
		return err
	})
	return page, err
}

// listDelimited returns the objects and directories directly below a prefix if one response has them
// all, and otherwise an ordinary first page.
func (s *Store) listDelimited(ctx context.Context, prefix string) (objstore.Page, error) {
	q := url.Values{
		"prefix": {prefix}, "delimiter": {"/"}, "maxResults": {strconv.Itoa(objstore.PageSize)}, "prettyPrint": {"false"},
		"fields": {"kind,nextPageToken,prefixes,items(name,size,timeCreated)"},
	}
	var in struct {
		form.Listing
		Prefixes []string `json:"prefixes"`
	}
	if err := s.getResource(ctx, s.put, s.bucketURL()+"/o?"+q.Encode(), &in); err != nil {
		return objstore.Page{}, s.failure(ctx, "list", prefix, err)
	}
	if in.Next != "" {
		return s.listOnce(ctx, prefix, "", objstore.PageSize)
	}
	var entries []objstore.Info
	for _, o := range in.Items {
		entries = append(entries, objstore.Info{Key: o.Name, Size: o.Size, Modified: o.Created})
	}
	for _, dir := range in.Prefixes {
		entries = append(entries, objstore.Info{Key: dir})
	}
	return objstore.Page{Objects: delimiter.Sorted(prefix, entries)}, nil
}

// listOnce makes one request, and further requests only while the pages are empty.
func (s *Store) listOnce(ctx context.Context, prefix, after string, size int) (objstore.Page, error) {
	q := url.Values{
		"prefix": {prefix}, "startOffset": {after}, "maxResults": {strconv.Itoa(size)}, "prettyPrint": {"false"},
		"fields": {"kind,nextPageToken,items(name,size,timeCreated)"},
	}
	for {
		var in form.Listing
		if err := s.getResource(ctx, s.put, s.bucketURL()+"/o?"+q.Encode(), &in); err != nil {
			return objstore.Page{}, s.failure(ctx, "list", prefix, err)
		}
		page := objstore.Page{More: in.Next != ""}
		last := after
		for _, o := range in.Items {
			if o.Name <= after || !strings.HasPrefix(o.Name, prefix) {
				continue
			}
			if o.Name <= last {
				return objstore.Page{}, fmt.Errorf("list %s: %w: keys are not in ascending order: %q after %q", prefix, objstore.ErrUnsupported, o.Name, last)
			}
			last = o.Name
			page.Objects = append(page.Objects, objstore.Info{Key: o.Name, Size: o.Size, Modified: o.Created})
		}
		if len(page.Objects) > 0 || !page.More {
			return page, nil
		}
		q.Set("pageToken", in.Next)
	}
}

// Delete implements objstore.Store with concurrent requests, one per key, because the service has
// no bulk delete.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := objstore.CheckKey(key); err != nil {
			return err
		}
	}
	return wire.DeleteEach(keys, func(key string) error { return s.deleteOne(ctx, key) })
}

func (s *Store) deleteOne(ctx context.Context, key string) error {
	err := s.creds.renewable.Try(func() error {
		req, err := s.request(ctx, http.MethodDelete, s.objectURL(key), nil)
		if err == nil {
			err = roundTrip(s.put, req, form.CheckNothing)
		}
		return s.failure(ctx, "delete", key, err)
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

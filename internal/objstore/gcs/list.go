package gcs

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/api/storage/v1"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// List implements objstore.Store. It drops after itself, which the service includes, and any other
// keys that were not requested. It fails with ErrUnsupported if the keys do not ascend, because
// such a listing may be incomplete.
func (s *Store) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	var page objstore.Page
	err := s.creds.renewable.Try(func() (err error) {
		if opts.Delimited && after == "" {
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
	call := s.list.Objects.List(s.cfg.Bucket).Prefix(prefix).Delimiter("/").MaxResults(objstore.PageSize)
	entries, next, err := s.listPage(ctx, call)
	if err != nil {
		return objstore.Page{}, s.failure(ctx, "list", prefix, err)
	}
	if next != "" {
		return s.listOnce(ctx, prefix, "", objstore.PageSize)
	}
	return transport.DelimitedPage(prefix, entries), nil
}

// listOnce makes one request, and further requests only while the pages are empty.
func (s *Store) listOnce(ctx context.Context, prefix, after string, size int) (objstore.Page, error) {
	call := s.list.Objects.List(s.cfg.Bucket).Prefix(prefix).StartOffset(after).MaxResults(int64(size))
	for {
		entries, next, err := s.listPage(ctx, call)
		if err != nil {
			return objstore.Page{}, s.failure(ctx, "list", prefix, err)
		}
		page := objstore.Page{More: next != ""}
		last := after
		for _, o := range entries {
			if o.Key <= after || !strings.HasPrefix(o.Key, prefix) {
				continue
			}
			if o.Key <= last {
				return objstore.Page{}, fmt.Errorf("list %s: %w: keys are not in ascending order: %q after %q", prefix, objstore.ErrUnsupported, o.Key, last)
			}
			last = o.Key
			page.Objects = append(page.Objects, o)
		}
		if len(page.Objects) > 0 || !page.More {
			return page, nil
		}
		call.PageToken(next)
	}
}

// listPage requests one page. It returns the objects, followed by the directories if the call has a
// delimiter, and the token of the next page or "".
func (s *Store) listPage(ctx context.Context, call *storage.ObjectsListCall) ([]objstore.Info, string, error) {
	call.Fields("kind", "nextPageToken", "prefixes", "items(name,size,timeCreated)")
	listing, err := getResource(ctx, s.creds, call.Context(ctx))
	if err != nil {
		return nil, "", err
	}

	var entries []objstore.Info
	for _, o := range listing.Items {
		info, err := infoOf(o)
		if err != nil {
			return nil, "", err
		}
		entries = append(entries, info)
	}
	for _, dir := range listing.Prefixes {
		entries = append(entries, objstore.Info{Key: dir})
	}
	return entries, listing.NextPageToken, nil
}

// Delete implements objstore.Store with concurrent requests, one per key, because the service has
// no bulk delete.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := objstore.CheckKey(key); err != nil {
			return err
		}
	}
	return transport.DeleteEach(keys, func(key string) error { return s.deleteOne(ctx, key) })
}

func (s *Store) deleteOne(ctx context.Context, key string) error {
	err := s.creds.renewable.Try(func() error {
		call := s.list.Objects.Delete(s.cfg.Bucket, key).Context(ctx)
		err := s.creds.authorize(ctx, call.Header())
		if err == nil {
			err = call.Do()
		}
		return s.failure(ctx, "delete", key, err)
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

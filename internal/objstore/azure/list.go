package azure

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// List implements objstore.Store with List Blobs. It drops directories, keys up to after and keys
// outside prefix from the response. It fails with ErrUnsupported if the keys ascend neither in byte
// order nor in the order of a hierarchical namespace, because such a listing may be incomplete.
func (s *Store) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	var page objstore.Page
	err := s.creds.Try(func() (err error) {
		if opts.Delimited && after == "" {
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
	in, err := s.delimitedPage(ctx, prefix, "")
	if err != nil {
		return objstore.Page{}, s.failure(ctx, "list", prefix, s.unlessBelowFile(ctx, prefix, err))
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
	return transport.DelimitedPage(prefix, entries), nil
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

// scan returns the first keys above after in the service's own order. A page with More is not empty.
func (s *Store) scan(ctx context.Context, prefix, after string) (objstore.Page, error) {
	var startFrom, marker string
	if after > prefix {
		startFrom = after
	}
	for {
		in, err := s.flatPage(ctx, prefix, startFrom, marker)
		if err != nil {
			return objstore.Page{}, s.failure(ctx, "list", prefix, s.unlessBelowFile(ctx, prefix, err))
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
		marker = in.Next
		if from := afterSiblings(in.Blobs, after); from > startFrom {
			startFrom = from
			marker = ""
		}
	}
}

// Delete implements objstore.Store with concurrent Delete Blob requests, one per key. The service's
// batch API would only save round trips.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	for _, key := range keys {
		if err := checkKey(key); err != nil {
			return err
		}
	}
	return transport.DeleteEach(keys, func(key string) error { return s.deleteOne(ctx, key) })
}

func (s *Store) deleteOne(ctx context.Context, key string) error {
	err := s.creds.Try(func() error {
		_, err := s.put.NewBlobClient(key).Delete(ctx, nil)
		return s.failure(ctx, "delete", key, err)
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	return err
}

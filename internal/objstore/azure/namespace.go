package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/azure/wire"
	"github.com/tierfs/tierfs/internal/objstore/transport"
)

// An account with a hierarchical namespace sorts "/" below every other byte. That differs from byte
// order only between a directory and its low siblings, whose names are the directory's name followed
// by a byte below "/". The service lists orders/ before orders-2/ and orders.txt; List must return
// it after them.

// commonLength returns the length of the common prefix of two keys.
func commonLength(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// compareHierarchical compares two keys as a hierarchical namespace does.
func compareHierarchical(a, b string) int {
	switch n := commonLength(a, b); {
	case n == len(a) || n == len(b):
		return cmp.Compare(len(a), len(b))
	case a[n] == '/':
		return -1
	case b[n] == '/':
		return 1
	default:
		return cmp.Compare(a[n], b[n])
	}
}

// checkOrder verifies that the keys of a response ascend, and records what the response shows about
// the namespace.
func (s *Store) checkOrder(in wire.Listing) error {
	inBytes := true
	inDirectories := true
	last := ""
	for _, o := range in.Blobs {
		if o.Directory {
			continue
		}
		inBytes = inBytes && last < o.Name
		inDirectories = inDirectories && compareHierarchical(last, o.Name) < 0
		if !inBytes && !inDirectories {
			return fmt.Errorf("%w: keys are not in ascending order: %q after %q", objstore.ErrUnsupported, o.Name, last)
		}
		last = o.Name
	}
	if in.Hierarchical || !inBytes {
		s.hierarchical.Store(true)
	} else if last != "" {
		s.flat.Store(true)
	}
	return nil
}

// afterSiblings returns the key at which a scan continues if its response ends among the low
// siblings of a directory that contains after, or "". All of those siblings sort before after.
func afterSiblings(blobs []wire.Blob, after string) string {
	if len(blobs) == 0 {
		return ""
	}
	last := blobs[len(blobs)-1].Name
	if last < after && compareHierarchical(last, after) > 0 {
		return after[:commonLength(last, after)] + "0" // '0' follows '/'
	}
	return ""
}

// inByteOrder completes the result of a scan with the keys that a hierarchical namespace lists
// elsewhere. The result is also correct for a flat namespace.
func (s *Store) inByteOrder(ctx context.Context, prefix, after string, scanned objstore.Page) (objstore.Page, error) {
	// If after is in a low sibling of a directory, the scan started past that directory.
	var missed []string
	for i := len(prefix); i < len(after); i++ {
		if after[i] < '/' && i > 0 && after[i-1] != '/' {
			missed = append(missed, after[:i]+"/")
		}
	}
	// The scan stopped before the low siblings of every directory that contains its last key.
	if scanned.More {
		last := scanned.Objects[len(scanned.Objects)-1].Key
		for i := max(len(prefix), commonLength(last, after)); i < len(last); i++ {
			if last[i] != '/' {
				continue
			}
			siblings, err := s.lowSiblings(ctx, last[:i])
			if err != nil {
				return objstore.Page{}, err
			}
			missed = append(missed, siblings...)
		}
	}
	pages := []objstore.Page{scanned}
	for _, longer := range missed { // the recursion ends because each prefix is longer
		page, err := s.list(ctx, longer, after)
		if err != nil {
			return objstore.Page{}, err
		}
		pages = append(pages, page)
	}
	return merge(pages), nil
}

// unlessBelowFile returns err, the error of a listing, or nil if a directory in the prefix is a file.
// A hierarchical namespace refuses such a prefix, which has no keys. inByteOrder lists one whenever a
// page ends on a key such as manifest-1 next to the file manifest. The service's reference does not
// name the error code, so only the sight of the file counts.
func (s *Store) unlessBelowFile(ctx context.Context, prefix string, err error) error {
	if !s.hierarchical.Load() { // that page has shown the namespace
		return err
	}
	refusal, refused := errors.AsType[*transport.Refusal](err)
	if !refused || refusal.Status == http.StatusTooManyRequests || refusal.Status == http.StatusServiceUnavailable {
		return err
	}

	for i := range len(prefix) {
		if prefix[i] != '/' {
			continue
		}
		in, listErr := s.flatPage(ctx, prefix[:i], "", "")
		if listErr != nil {
			return listErr // it may be transient, unlike the refusal
		}
		if !in.Hierarchical {
			break
		}
		if first := in.Blobs[0]; first.Name == prefix[:i] && !first.Directory {
			return nil
		}
	}
	return err
}

// lowSiblings returns the prefixes that cover the low siblings of a directory.
func (s *Store) lowSiblings(ctx context.Context, dir string) (prefixes []string, _ error) {
	marker := ""
	for {
		in, err := s.delimitedPage(ctx, dir, marker)
		if err != nil {
			return nil, s.failure(ctx, "list", dir, err)
		}
		for _, o := range in.Blobs {
			rest, ok := strings.CutPrefix(o.Name, dir)
			if ok && rest != "" && rest[0] < '/' && !slices.Contains(prefixes, dir+rest[:1]) {
				prefixes = append(prefixes, dir+rest[:1])
			}
		}
		if in.Next == "" {
			return prefixes, nil
		}
		marker = in.Next
	}
}

// merge sorts the keys of several pages into one page. The result ends no later than any page with
// More, because the keys after that page are unknown.
func merge(pages []objstore.Page) (all objstore.Page) {
	var limit string
	for _, page := range pages {
		all.Objects = append(all.Objects, page.Objects...)
		if !page.More {
			continue
		}
		if last := page.Objects[len(page.Objects)-1].Key; !all.More || last < limit {
			all.More = true
			limit = last
		}
	}
	all.Objects = slices.DeleteFunc(all.Objects, func(o objstore.Info) bool { return all.More && o.Key > limit })
	slices.SortFunc(all.Objects, func(a, b objstore.Info) int { return cmp.Compare(a.Key, b.Key) })
	all.Objects = slices.CompactFunc(all.Objects, func(a, b objstore.Info) bool { return a.Key == b.Key })
	if len(all.Objects) > objstore.PageSize {
		all.Objects = all.Objects[:objstore.PageSize]
		all.More = true
	}
	return all
}

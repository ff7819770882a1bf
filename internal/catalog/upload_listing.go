package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/marker"
)

// uploadListing has the uploads that the listings of a partition's prefixes have shown. It lists each
// prefix once.
type uploadListing struct {
	*replicaSet
	seek seekPlan

	uploads map[string]*upload      // by stem
	listed  map[string]int          // how many uploads there are below a prefix of keys
	owners  map[*privateDir]*Volume // of the private uploads that listCandidates has found
}

func newUploadListing(set *replicaSet, seek seekPlan) *uploadListing {
	return &uploadListing{
		replicaSet: set, seek: seek,
		uploads: map[string]*upload{}, listed: map[string]int{}, owners: map[*privateDir]*Volume{},
	}
}

// listCandidates lists the prefixes that may have uploads that no manifest names.
func (ul *uploadListing) listCandidates(ctx context.Context) error {
	if err := ul.findPrivateDirs(ctx); err != nil {
		return err
	}

	var roots []string
	for _, r := range ul.replicas {
		if r.manifest != nil {
			for _, reg := range r.manifest.Registry {
				if reg.Shift == 0 {
					roots = append(roots, ul.c.rebased(reg).Shared)
				}
			}
		}
		roots = append(roots, r.shared)
	}
	if roots = slices.DeleteFunc(roots, func(root string) bool { return root == "" }); len(roots) == 0 {
		for _, group := range ul.c.groupsOf(cmp.Or(ul.q.group, ul.q.cluster)) {
			roots = append(roots, bucket.SharedKey(ul.c.opt.SharePrefix, group, ul.q.name))
		}
	}
	for _, root := range roots {
		if err := ul.listRoot(ctx, root); err != nil {
			return err
		}
	}
	return nil
}

// listRoot lists the shared uploads of the partition in one group, once.
func (ul *uploadListing) listRoot(ctx context.Context, root string) error {
	if _, done := ul.listed[root]; done {
		return nil
	}
	ul.listed[root] = 0
	return eachSharedPartition(ctx, ul.pager(root, true), func(uploads []*upload) error {
		ul.listed[root] += len(uploads)
		for _, u := range uploads {
			ul.uploads[u.stem] = u
		}
		return nil
	})
}

// locate returns the upload that a record names, or nil.
func (ul *uploadListing) locate(ctx context.Context, reg *bucket.Registration, rec marker.Marker) (*upload, error) {
	if rec.Shared() {
		err := ul.listRoot(ctx, reg.Shared)
		return ul.uploads[reg.Stem(rec)], err
	}
	if _, done := ul.listed[reg.Prefix]; !done {
		ul.listed[reg.Prefix] = 0
		privateDirs, err := listPrivate(ctx, ul.pager(reg.Prefix, true), volumeDirOf(*reg))
		if err != nil {
			return nil, err
		}
		for _, l := range privateDirs {
			ul.addPrivateDir(l)
		}
	}
	return ul.uploads[reg.Stem(rec)], nil
}

// addUnlistedUpload adds the upload that a record names, if the manifests replace its listing.
func (ul *uploadListing) addUnlistedUpload(reg *bucket.Registration, rec marker.Marker) {
	if !ul.seek.unlisted || rec.Start >= ul.seek.listFrom {
		return
	}
	u := &upload{stem: reg.Stem(rec), start: rec.Start, id: rec.UploadID, size: remote.StoredSize(rec), unlisted: true}
	if rec.Shared() {
		u.root = reg.Shared
		u.digest = rec.LogHash
	} else {
		u.private = &privateDir{inc: rec.Incarnation, path: reg.Path, prefix: reg.Prefix}
	}
	ul.uploads[u.stem] = cmp.Or(ul.uploads[u.stem], u)
}

// pager returns the listing of a key directory with uploads of the partition. It leaves out those
// below listFrom: the keys are sorted by base offset, so it continues after them instead of paging
// through them. flat is set if the base offsets directly follow the directory.
func (ul *uploadListing) pager(dir string, flat bool) *bucket.Pager {
	list := bucket.PagerBelow(ul.c.opt.Store, dir)
	if ul.seek.listFrom == 0 {
		return list
	}
	from := segment.FormatBaseOffset(ul.seek.listFrom)
	if flat {
		list.After = list.Prefix + from
	}
	list.Skip = func(key string) string {
		at := len(list.Prefix)
		for name := range strings.SplitSeq(key[at:], "/") {
			offset, _, _ := strings.Cut(name, "-")
			if len(offset) == len(from) && offset < from && strings.Trim(offset, "0123456789") == "" {
				return key[:at] + from
			}
			at += len(name) + 1
		}
		return ""
	}
	return list
}

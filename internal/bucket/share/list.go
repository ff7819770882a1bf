package share

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// contents is the listing of a folder or of a private upload.
type contents []bucket.ListedUpload

type claim struct {
	key      string
	number   uint64
	modified time.Time
	size     int64 // bytes
	spent    bool  // its upload has ended and is marked as damaged, so waiting is pointless
}

// list lists all keys under prefix, which is a folder and a slash, or a stem and a dot.
func (g *Group) list(ctx context.Context, prefix string) (c contents, err error) {
	for u, err := range bucket.PagerOf(g.Store, prefix).Uploads(ctx) {
		if err != nil {
			return nil, err
		}
		c = append(c, u)
	}
	return c, nil
}

// of returns the listed objects of an upload, which may be none.
func (c contents) of(stem bucket.Stem) bucket.ListedUpload {
	for _, u := range c {
		if u.Stem == stem {
			return u
		}
	}
	return bucket.ListedUpload{Stem: stem}
}

func (c contents) claims() (all []claim) {
	for _, u := range c {
		for _, o := range u.All(bucket.KindClaim) {
			all = append(all, claim{key: o.Key, number: bucket.ClaimNumber(o.Key), modified: o.Modified, size: o.Size})
		}
	}
	return all
}

// hasKey reports whether an upload was listed with the given key.
func hasKey(u bucket.ListedUpload, key string) bool {
	return slices.ContainsFunc(u.Objects, func(o bucket.ListedObject) bool { return o.Key == key })
}

// objectsOf returns the keys of an upload, except those of references and deletion notices.
func objectsOf(u bucket.ListedUpload) (keys []string) {
	for _, o := range u.Objects {
		if o.Kind != bucket.KindRef && o.Kind != bucket.KindDeletionNotice {
			keys = append(keys, o.Key)
		}
	}
	return keys
}

// sidecarSize returns the size of an upload's sidecar object, or -1 if there is none.
func sidecarSize(u bucket.ListedUpload) int64 {
	if !u.Has(bucket.KindSidecar) {
		return -1
	}
	return u.Find(bucket.KindSidecar).Size
}

// best returns the adoptable upload with the most references, or 0 if there is none.
func (c contents) best(except []marker.UploadID) marker.UploadID {
	for _, one := range c.copies() {
		if !one.Bad && !one.Deleting && !slices.Contains(except, one.ID) {
			return one.ID
		}
	}
	return 0
}

// lastClaim returns the claim with the highest number. Its key is empty if there is no claim.
func (c contents) lastClaim() (last claim) {
	if claims := c.claims(); len(claims) > 0 {
		last = slices.MaxFunc(claims, func(a, b claim) int { return cmp.Compare(a.number, b.number) })
	}
	last.spent = slices.ContainsFunc(c, func(u bucket.ListedUpload) bool {
		return u.Has(bucket.KindBad) && !u.Find(bucket.KindLog).Modified.Before(last.modified)
	})
	return last
}

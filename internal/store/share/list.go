package share

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// contents is the parsed listing of a folder or of a private upload.
type contents struct {
	uploads []*upload
	claims  []claim
}

// upload describes the listed objects of one upload.
type upload struct {
	stem    sharekey.Stem
	log     int64 // size in bytes; -1 if absent
	sidecar int64
	bad     bool      // it is marked as damaged
	stored  time.Time // when the segment was written
	objects []string  // all keys except references and deletion notices
	refs    []string
	notices []objstore.Info
}

type claim struct {
	key      string
	number   uint64
	modified time.Time
	size     int64 // bytes
	spent    bool  // its upload has ended and is marked as damaged, so waiting is pointless
}

// list lists all keys under prefix, which is a folder and a slash, or a stem and a dot.
func (g *Group) list(ctx context.Context, prefix string) (c contents, err error) {
	dir := prefix[:strings.LastIndexByte(prefix, '/')+1]
	err = objstore.EachPage(ctx, g.Store, prefix, func(page []objstore.Info) error {
		for _, o := range page {
			c.add(dir, o)
		}
		return nil
	})
	if err != nil {
		return contents{}, err
	}
	return c, nil
}

func (c *contents) add(dir string, o objstore.Info) {
	name, suffix, _ := strings.Cut(o.Key[len(dir):], ".")
	if name+"." == sharekey.ClaimPrefix {
		if n, err := strconv.ParseUint(suffix, 10, 64); err == nil {
			c.claims = append(c.claims, claim{key: o.Key, number: n, modified: o.Modified, size: o.Size})
		}
		return
	}
	stem := sharekey.Stem(dir + name)
	if len(c.uploads) == 0 || c.uploads[len(c.uploads)-1].stem != stem {
		c.uploads = append(c.uploads, &upload{stem: stem, log: -1, sidecar: -1})
	}
	u := c.uploads[len(c.uploads)-1]
	switch kind, _, _ := sharekey.ParseSuffix("." + suffix); kind {
	case sharekey.Ref:
		u.refs = append(u.refs, o.Key)
		return
	case sharekey.DeletionNotice:
		u.notices = append(u.notices, o)
		return
	case sharekey.Log:
		u.log = o.Size
		u.stored = o.Modified
	case sharekey.Bad:
		u.bad = true
	case sharekey.Sidecar:
		u.sidecar = o.Size
	}
	u.objects = append(u.objects, o.Key)
}

// of returns the listed objects of an upload. The result is never nil.
func (c contents) of(stem sharekey.Stem) *upload {
	for _, u := range c.uploads {
		if u.stem == stem {
			return u
		}
	}
	return &upload{stem: stem, log: -1, sidecar: -1}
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
	if len(c.claims) > 0 {
		last = slices.MaxFunc(c.claims, func(a, b claim) int { return cmp.Compare(a.number, b.number) })
	}
	last.spent = slices.ContainsFunc(c.uploads, func(u *upload) bool { return u.bad && !u.stored.Before(last.modified) })
	return last
}

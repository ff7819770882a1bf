package catalog

import (
	"cmp"
	"context"
	"path"
	"slices"
	"time"
	"unique"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// upload is what a listing shows of one upload of a segment.
type upload struct {
	stem     string // its keys without their suffixes
	start    uint64
	id       marker.UploadID
	size     int64     // of the segment's object in bytes; 0 if that object is missing
	stored   time.Time // of the segment, by the store's clock
	sidecars []sidecar
	unlisted bool // only a manifest says that it exists; stored and sidecars are unknown

	private *privateDir // of a private upload
	topic   *string     // see [Catalog.topicOf]; nil until then
	// copiedWith is the shift of the attach that made this upload as a copy, once topic is set.
	copiedWith kafka.Shift
	newest     time.Time // the highest timestamp of its records, once topic is set; zero if unknown

	// The following fields are set only for a shared upload.
	root            string // key prefix of its partition, without the final slash
	digest          marker.Digest
	refs            []ref
	pendingDeletion bool           // a volume is about to delete it
	notice          *objstore.Info // that volume's deletion notice
	bad             bool           // a volume found it damaged
}

// sidecar is an object with one or all of a segment's index files.
type sidecar struct {
	suffix string
	size   int64
}

// ref is a reference on a shared upload.
type ref struct {
	id     marker.RefID
	stored time.Time
	size   int64
	// volume is the reference's owner, once known is set. It is nil if no volume of the catalog
	// wrote the reference.
	volume *Volume
	known  bool
	// named is set if a manifest of the queried lineage names the reference. Otherwise shift is that
	// of an attached segment's reference, once known is set.
	named bool
	shift kafka.Shift
	// nameOwner is volume, or else the volume that has since taken the writer's name.
	nameOwner *Volume
	// foreign is set for a reference in the old format that was written under another prefix, as a
	// copied disk does.
	foreign bool
}

// privateDir has the private uploads of one incarnation of a partition directory.
type privateDir struct {
	inc     marker.Incarnation
	path    string // the directory's path, as far as the keys preserve it
	prefix  string // key prefix, without the final slash
	uploads []*upload
	newest  *upload // by the store's clock; nil if no upload has its segment
	// lastBegan is when the most recently begun upload stored its first object, by the store's clock.
	lastBegan time.Time
}

// listPrivate reads the private uploads in a listing. dir is the key prefix of their volume. Keys
// that tierfs did not write are ignored.
func listPrivate(ctx context.Context, list *bucket.Pager, dir string) (privateDirs []*privateDir, err error) {
	byPrefix := map[string]*privateDir{}
	for listed, err := range list.Uploads(ctx) {
		if err != nil {
			return nil, err
		}
		k, ok := listed.Private(dir)
		if !ok {
			continue
		}
		u := newUpload(listed, k.Start, k.Upload)
		l := byPrefix[path.Dir(u.stem)]
		if l == nil {
			l = &privateDir{inc: k.Incarnation, path: k.Path, prefix: path.Dir(u.stem)}
			byPrefix[l.prefix] = l
			privateDirs = append(privateDirs, l)
		}
		u.private = l
		l.uploads = append(l.uploads, u)
		first := slices.MinFunc(listed.Objects, func(a, b bucket.ListedObject) int { return a.Modified.Compare(b.Modified) })
		l.lastBegan = latest(l.lastBegan, first.Modified)
		for _, o := range listed.Objects {
			if o.Kind != bucket.KindLog { // with a copy of the suffix, which does not keep its key in memory
				u.sidecars = append(u.sidecars, sidecar{unique.Make(o.Suffix).Value(), o.Size})
			}
		}
		if listed.Has(bucket.KindLog) && (l.newest == nil || !u.stored.Before(l.newest.stored)) {
			l.newest = u
		}
	}
	return privateDirs, nil
}

func newUpload(listed bucket.ListedUpload, start uint64, id marker.UploadID) *upload {
	log := listed.Find(bucket.KindLog)
	return &upload{stem: string(listed.Stem), start: start, id: id, size: log.Size, stored: log.Modified}
}

// eachSharedPartition reads the shared uploads in a listing, and passes them to visit one partition
// at a time.
func eachSharedPartition(ctx context.Context, list *bucket.Pager, visit func(uploads []*upload) error) error {
	var uploads []*upload
	for listed, err := range list.Uploads(ctx) {
		if err != nil {
			return err
		}
		k, ok := listed.Shared()
		known := slices.ContainsFunc(listed.Objects, func(o bucket.ListedObject) bool { return o.Kind != 0 })
		if !ok || !known || k.Kind == bucket.KindClaim {
			continue
		}
		u := newUpload(listed, k.Start, k.Upload)
		u.addShared(k, listed)
		if len(uploads) > 0 && uploads[0].root != u.root {
			if err := visit(uploads); err != nil {
				return err
			}
			uploads = nil
		}
		uploads = append(uploads, u)
	}
	if len(uploads) == 0 {
		return nil
	}
	return visit(uploads)
}

func (u *upload) addShared(k bucket.SharedObject, listed bucket.ListedUpload) {
	u.root = path.Dir(u.stem[:len(k.Folder)])
	u.digest = k.Digest
	for _, o := range listed.Objects {
		switch o.Kind {
		case bucket.KindSidecar:
			u.sidecars = []sidecar{{bucket.SidecarSuffix, o.Size}}
		case bucket.KindRef:
			u.refs = append(u.refs, ref{id: o.RefID, stored: o.Modified, size: o.Size})
		case bucket.KindDeletionNotice:
			u.pendingDeletion = true
			u.notice = new(o.Info)
		case bucket.KindBad:
			u.bad = true
		}
	}
}

// topicOf returns the topic id in an upload's metadata, or "". It asks the store once.
func (c *Catalog) topicOf(ctx context.Context, u *upload) (string, error) {
	if u.topic == nil {
		info, err := c.opt.Store.Head(ctx, u.stem+bucket.LogSuffix)
		if err != nil && !objstore.IsObjectFault(err) {
			return "", err
		}
		u.topic = new(info.Metadata[layout.TopicIDKey])
		u.copiedWith = remote.ShiftOf(info.Metadata)
		if rec, err := remote.MarkerOf(info.Metadata); err == nil {
			u.newest = timeOf(rec.MaxTimestamp)
		}
	}
	return *u.topic, nil
}

// identify reads a reference to find its owner, unless a manifest has already named the owner.
func (c *Catalog) identify(ctx context.Context, u *upload, r *ref) error {
	if r.known {
		return nil
	}
	return c.readWriter(ctx, objstore.Info{Key: bucket.Stem(u.stem).Ref(r.id), Size: r.size}, r)
}

// readWriter records in r which volume has written a reference or a deletion notice.
func (c *Catalog) readWriter(ctx context.Context, o objstore.Info, r *ref) error {
	b, err := readSmall(ctx, c.opt.Store, o, share.MaxControlSize)
	if err != nil {
		return err
	}
	by := share.ReferrerOf(b)
	r.known = by.Volume != ""
	r.shift = by.Shift
	for _, v := range c.volumes {
		if r.known && v.wrote(by) && (r.volume == nil || v.dir == by.Volume) {
			r.volume = v
		}
		if v.dir == by.Volume {
			r.nameOwner = v
		}
	}
	r.nameOwner = cmp.Or(r.volume, r.nameOwner)
	unmatched := r.known && r.volume == nil && by.ID == ""
	r.foreign = unmatched && path.Dir(by.Volume) != path.Dir(bucket.JoinKey(c.opt.Prefix, "volume"))
	return nil
}

// wrote reports whether a reference is the volume's. A reference without an id names only the
// prefix and the name of its volume, and that prefix is the original's in a copied bucket.
func (v *Volume) wrote(by share.Referrer) bool {
	if path.Base(by.Volume) != path.Base(v.dir) {
		return false
	}
	if by.ID != "" && v.Owner.Volume != "" {
		return by.ID == v.Owner.Volume
	}
	return by.Volume == v.dir || by.Volume == v.originalDir || v.originalDir == ""
}

package share

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Copy is an upload whose segment is in the listing of its folder.
type Copy struct {
	ID       marker.UploadID
	Stem     bucket.Stem
	Log      int64 // size of the segment's object in bytes
	Sidecar  int64 // size of the sidecar object in bytes; -1 if there is none
	Bad      bool  // it is marked as damaged
	Deleting bool  // a volume is about to delete it
	refs     int
}

// Copies lists, with one request, the uploads in a folder that have the segment's object. The upload
// with the most references comes first, so that replicas converge on one copy.
func (g *Group) Copies(ctx context.Context, f bucket.Folder) ([]Copy, error) {
	listed, err := g.list(ctx, string(f)+"/")
	return listed.copies(), err
}

// AdoptableAt lists the adoptable uploads of a partition's segments with one base offset, whatever
// their digests are. The upload with the most references comes first.
func (g *Group) AdoptableAt(ctx context.Context, partition string, start uint64) ([]Copy, error) {
	listed, err := g.list(ctx, bucket.FoldersAt(partition, start))
	return slices.DeleteFunc(listed.copies(), func(c Copy) bool { return c.Bad || c.Deleting }), err
}

// Listing is the content of a partition's folders.
type Listing struct{ folders map[bucket.Folder][]Copy }

// ListPartition lists all folders of a partition. key is their key prefix, without a trailing
// slash.
func (g *Group) ListPartition(ctx context.Context, key string) (Listing, error) {
	l := Listing{map[bucket.Folder][]Copy{}}
	for u, err := range bucket.PagerBelow(g.Store, key).Uploads(ctx) {
		if err != nil {
			return l, err
		}
		f := bucket.Folder(path.Dir(string(u.Stem)))
		l.folders[f] = addCopy(l.folders[f], u)
	}
	return l, nil
}

// Copies is [Group.Copies] without a request.
func (l Listing) Copies(f bucket.Folder) []Copy { return l.folders[f] }

func (c contents) copies() (found []Copy) {
	for _, u := range c {
		found = addCopy(found, u)
	}
	return found
}

// addCopy adds an upload to the sorted copies of its folder, if it has the segment's object.
func addCopy(found []Copy, u bucket.ListedUpload) []Copy {
	id, err := marker.ParseUploadID(u.Stem.Name())
	size := u.Find(bucket.KindLog).Size
	if err != nil || size <= 0 {
		return found
	}
	found = append(found, Copy{
		ID: id, Stem: u.Stem, Log: size, Sidecar: sidecarSize(u),
		Bad: u.Has(bucket.KindBad), Deleting: u.Has(bucket.KindDeletionNotice), refs: len(u.All(bucket.KindRef)),
	})
	slices.SortStableFunc(found, func(a, b Copy) int { return cmp.Compare(b.refs, a.refs) })
	return found
}

// MarkBad records in the store that an upload is damaged, which the caller has verified. The mark
// is never removed while the upload exists, and is deleted with it.
func (g *Group) MarkBad(ctx context.Context, s bucket.Stem) error { return g.put(ctx, s.Bad()) }

// IsBad reports whether an upload is marked as damaged, with one request.
func (g *Group) IsBad(ctx context.Context, s bucket.Stem) (bool, error) {
	_, err := g.Store.Head(ctx, s.Bad())
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

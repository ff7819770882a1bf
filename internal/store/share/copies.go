package share

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Copy is an upload whose segment is in the listing of its folder.
type Copy struct {
	ID       marker.UploadID
	Log      int64 // size of the segment's object in bytes
	Sidecar  int64 // size of the sidecar object in bytes; -1 if there is none
	Bad      bool  // it is marked as damaged
	Deleting bool  // a volume is about to delete it
}

// Copies lists, with one request, the uploads in a folder that have the segment's object. The upload
// with the most references comes first, so that replicas converge on one copy.
func (g *Group) Copies(ctx context.Context, f sharekey.Folder) ([]Copy, error) {
	listed, err := g.list(ctx, string(f)+"/")
	return listed.copies(), err
}

// Listing is the content of a partition's folders.
type Listing struct{ folders map[sharekey.Folder]*contents }

// ListPartition lists all folders of a partition. key is their key prefix, without a trailing
// slash.
func (g *Group) ListPartition(ctx context.Context, key string) (Listing, error) {
	l := Listing{map[sharekey.Folder]*contents{}}
	return l, objstore.EachPage(ctx, g.Store, key+"/", func(page []objstore.Info) error {
		for _, o := range page {
			slash := strings.LastIndexByte(o.Key, '/')
			f := sharekey.Folder(o.Key[:slash])
			if l.folders[f] == nil {
				l.folders[f] = &contents{}
			}
			l.folders[f].add(o.Key[:slash+1], o)
		}
		return nil
	})
}

// Copies is [Group.Copies] without a request.
func (l Listing) Copies(f sharekey.Folder) []Copy {
	if c := l.folders[f]; c != nil {
		return c.copies()
	}
	return nil
}

func (c contents) copies() (found []Copy) {
	uploads := slices.Clone(c.uploads)
	slices.SortStableFunc(uploads, func(a, b *upload) int { return cmp.Compare(len(b.refs), len(a.refs)) })
	for _, u := range uploads {
		if id, err := marker.ParseUploadID(u.stem.Name()); err == nil && u.log > 0 {
			found = append(found, Copy{ID: id, Log: u.log, Sidecar: u.sidecar, Bad: u.bad, Deleting: len(u.notices) > 0})
		}
	}
	return found
}

// MarkBad records in the store that an upload is damaged, which the caller has verified. The mark
// is never removed while the upload exists, and is deleted with it.
func (g *Group) MarkBad(ctx context.Context, s sharekey.Stem) error { return g.put(ctx, s.Bad()) }

// IsBad reports whether an upload is marked as damaged, with one request.
func (g *Group) IsBad(ctx context.Context, s sharekey.Stem) (bool, error) {
	_, err := g.Store.Head(ctx, s.Bad())
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

package gc

import (
	"context"
	"errors"
	"path"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// readers is how many references are read at once.
const readers = 32

// upload is a shared upload.
type upload struct {
	stem            sharekey.Stem
	partition       string
	start           uint64
	size            int64 // of the segment in bytes; 0 if that object is missing
	refs            []*reference
	pendingDeletion bool   // a deletion of it has begun
	newerVersionKey string // one of its keys that a later version has written
	outside         bool   // it is not under the share prefix that the caller named
}

// reference is a reference on a shared upload.
type reference struct {
	object
	id   marker.RefID
	by   share.Referrer // zero if the content is not that of a reference
	ours bool           // it belongs to the volume that is removed
}

// sharedObjects are the objects of groups.
type sharedObjects struct {
	uploads        []*upload
	members        map[string][]string // keys of member objects, by the volume that they name
	outsideMembers []string            // keys of the member objects outside the share prefix
	foreign        []string
}

// list adds the objects whose keys begin with below, and reads all references among them.
func (s *sharedObjects) list(ctx context.Context, o Options, below string, outside bool) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(readers)
	var listed int64
	err := objstore.EachPage(ctx, o.Store, below, func(page []objstore.Info) error {
		for _, info := range page {
			if r := s.add(info, outside); r != nil {
				reads.Go(func() error { return r.read(ctx, o.Store) })
			}
		}
		listed += int64(len(page))
		o.progress("reading references", listed, 0)
		return nil
	})
	return errors.Join(reads.Wait(), err)
}

// add records an object, and returns it if it is a reference.
func (s *sharedObjects) add(info objstore.Info, outside bool) *reference {
	group := sharekey.DirOf(info.Key)
	if volume, ok := strings.CutPrefix(info.Key, share.MemberKey(group, "")+"/"); ok && info.Size > 0 && path.Base(volume)[0] != '.' {
		if outside {
			s.outsideMembers = append(s.outsideMembers, info.Key)
		} else {
			s.members[volume] = append(s.members[volume], info.Key)
		}
		return nil
	}
	k, known := sharekey.ParseKey(group, info.Key)
	if known && k.Kind == sharekey.Claim {
		return nil
	}
	stem := k.Folder.Upload(k.Upload)
	if suffix, ofUpload := strings.CutPrefix(info.Key, string(stem)); !known && !(ofUpload && newerVersionSuffix.MatchString(suffix)) {
		if !outside {
			s.foreign = append(s.foreign, info.Key)
		}
		return nil
	}
	if n := len(s.uploads); n == 0 || s.uploads[n-1].stem != stem {
		s.uploads = append(s.uploads, &upload{stem: stem, partition: k.Partition, start: k.Start, outside: outside})
	}
	u := s.uploads[len(s.uploads)-1]
	switch {
	case !known:
		u.newerVersionKey = info.Key
	case k.Kind == sharekey.Log:
		u.size = info.Size
	case k.Kind == sharekey.DeletionNotice:
		u.pendingDeletion = true
	case k.Kind == sharekey.Ref:
		u.refs = append(u.refs, &reference{object: object{info.Key, info.Size, info.Modified}, id: k.RefID})
		return u.refs[len(u.refs)-1]
	}
	return nil
}

// read finds out which volume has written the reference.
func (r *reference) read(ctx context.Context, s objstore.Store) error {
	if r.size <= 0 || r.size > share.MaxControlSize {
		return nil
	}
	b, err := objread.All(ctx, s, r.key, r.size)
	r.by = share.ReferrerOf(b)
	return unlessUnreadable(err)
}

// unlessUnreadable returns nil for an error that concerns one object and would persist after a
// retry.
func unlessUnreadable(err error) error {
	if objread.IsObjectFault(err) {
		return nil
	}
	return err
}

// count returns how many references belong to the volume that is removed, and how many do not.
func (u *upload) count() (ours, others int) {
	for _, r := range u.refs {
		if r.ours {
			ours++
		}
	}
	return ours, len(u.refs) - ours
}

// prefixOf returns the prefix of the volume whose keys begin with dir.
func prefixOf(dir string) string { return dir[:max(0, strings.LastIndexByte(dir, '/'))] }

package gc

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// readers is how many references are read at once.
const readers = 32

// upload is a shared upload.
type upload struct {
	stem            bucket.Stem
	partition       string
	start           uint64
	size            int64     // of the segment in bytes; 0 if that object is missing
	stored          time.Time // of that object
	refs            []*reference
	pendingDeletion bool   // a deletion of it has begun
	newerVersionKey string // one of its keys that a later version has written
	outside         bool   // it is not under the share prefix that the caller named
}

// reference is a reference on a shared upload.
type reference struct {
	object
	id    marker.RefID
	named bool           // by a current manifest of a remaining volume
	reach uint64         // if it is named, an offset up to which that volume's log has the source's records
	by    share.Referrer // zero if the content is not that of a reference
	of    *removal       // the removed volume that it belongs to, or nil
}

// sharedObjects are the objects of groups.
type sharedObjects struct {
	uploads        []*upload
	members        map[string][]string // keys of member objects, by the volume that they name
	outsideMembers []string            // keys of the member objects outside the share prefix
	claims         []string            // keys of the upload claims under the share prefix
	foreign        []string
}

// list adds the objects whose keys begin with below, and reads all references among them.
func (s *sharedObjects) list(ctx context.Context, o Options, below string, outside bool) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(readers)
	done := 0
	for listed, err := range o.pager("reading references", below, func() int { return done }).Uploads(ctx) {
		if err != nil {
			return errors.Join(reads.Wait(), err)
		}
		for _, r := range s.add(listed, outside) {
			reads.Go(func() error { return r.read(ctx, o.Store) })
		}
		done += len(listed.Objects)
	}
	return reads.Wait()
}

// add records the objects of a listed upload, and returns its references.
func (s *sharedObjects) add(listed bucket.ListedUpload, outside bool) []*reference {
	k, isShared := listed.Shared()
	u := &upload{
		stem: listed.Stem, partition: k.Partition, start: k.Start, outside: outside,
		size: listed.Find(bucket.KindLog).Size, stored: listed.Find(bucket.KindLog).Modified,
		pendingDeletion: listed.Has(bucket.KindDeletionNotice),
	}
	exists := false
	for _, o := range listed.Objects {
		switch {
		case !isShared, o.Kind == 0 && (k.Kind == bucket.KindClaim || !newerVersionSuffix.MatchString(o.Suffix)):
			s.addOther(o.Info, outside)
			continue
		case o.Kind == bucket.KindClaim:
			if !outside {
				s.claims = append(s.claims, o.Key)
			}
			continue
		case o.Kind == 0:
			u.newerVersionKey = o.Key
		case o.Kind == bucket.KindRef:
			u.refs = append(u.refs, &reference{object: object{o.Key, o.Size, o.Modified}, id: o.RefID})
		}
		exists = true
	}
	if exists {
		s.uploads = append(s.uploads, u)
	}
	return u.refs
}

// addOther records a member object or a foreign object.
func (s *sharedObjects) addOther(o objstore.Info, outside bool) {
	volume, isMember := strings.CutPrefix(o.Key, share.MemberKey(bucket.SharedDirOf(o.Key), "")+"/")
	isMember = isMember && o.Size > 0 && path.Base(volume)[0] != '.'
	switch {
	case isMember && outside:
		s.outsideMembers = append(s.outsideMembers, o.Key)
	case isMember:
		s.members[volume] = append(s.members[volume], o.Key)
	case !outside:
		s.foreign = append(s.foreign, o.Key)
	}
}

// read finds out which volume has written the reference.
func (r *reference) read(ctx context.Context, s objstore.Store) error {
	if r.size <= 0 || r.size > share.MaxControlSize {
		return nil
	}
	b, err := objstore.ReadAll(ctx, s, r.key, r.size)
	r.by = share.ReferrerOf(b)
	return unlessUnreadable(err)
}

// unlessUnreadable returns nil for an error that concerns one object and would persist after a
// retry.
func unlessUnreadable(err error) error {
	if objstore.IsObjectFault(err) {
		return nil
	}
	return err
}

// count returns how many references belong to the removed volumes, and how many do not.
func (u *upload) count() (ours, others int) {
	for _, r := range u.refs {
		if r.of != nil {
			ours++
		}
	}
	return ours, len(u.refs) - ours
}

// removedShift returns the highest shift with which a removed volume references the upload.
func (u *upload) removedShift() (shift kafka.Shift) {
	for _, r := range u.refs {
		if r.of != nil {
			shift = max(shift, r.by.Shift)
		}
	}
	return shift
}

// noteNamed marks the reference that a manifest names.
func (u *upload) noteNamed(n catalog.Named) {
	for _, r := range u.refs {
		if r.id == n.Marker.RefID {
			r.named = true
			r.reach = max(n.Marker.End+1, n.SourceEnd)
		}
	}
}

// prefixOf returns the prefix of the volume whose keys begin with dir.
func prefixOf(dir string) string { return dir[:max(0, strings.LastIndexByte(dir, '/'))] }

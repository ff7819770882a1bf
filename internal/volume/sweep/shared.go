package sweep

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Shared contains what a pass needs to compare the volume's shared objects.
type Shared struct {
	Group *share.Group
	Dirs  []string // key directories of the groups; see [bucket.GroupDir]
	// Release schedules the deletion of an unreferenced upload, with the steps of [share.Release].
	Release func(bucket.Stem)
	// Clone is set for a volume that only has references in these groups. It deletes nothing there.
	Clone bool
	// OwnOnly skips the partitions that are not in the volume's registry; see [Rotation].
	OwnOnly bool
	// Suspect, if set, receives the key prefix of a partition in which an upload is marked as damaged
	// or an object may be missing. It can be called several times for one partition.
	Suspect func(partition string)
	// Stale, if set, makes the pass delete the volume's stale references.
	Stale *Stale
}

func (s *Shared) suspect(partition string) {
	if s.Suspect != nil {
		s.Suspect(partition)
	}
}

// missingRef is a marker of a shared object whose reference is not in the listing.
type missingRef struct {
	part part
	rec  marker.Marker
}

// noteOrphan decides what to do with an upload that no marker of the volume refers to.
func (p *pass) noteOrphan(u bucket.Upload, listed bucket.ListedUpload, shared bool) {
	member := p.Shared != nil && !p.Shared.Clone
	mayDelete := p.DeleteOrphans && (member || !shared)
	if !mayDelete || listed.Has(bucket.KindRef) {
		return
	}
	if shared || (member && listed.Has(bucket.KindDeletionNotice)) {
		p.unreferenced = append(p.unreferenced, u)
	} else {
		p.orphans = append(p.orphans, u)
	}
}

// checkRefs adds a shared upload to the statistics, and notes those of its markers whose references
// are missing. That happens if the volume was presumed lost and came back. Without its own
// reference, a marker loses the object once all other references are released.
func (p *pass) checkRefs(recs *markerIter, refs []bucket.ListedObject) {
	for _, n := range recs.next() {
		p.SharedBytes += n.Size
		p.SharedPart += n.Size / int64(max(len(refs), 1))
		inherited := p.registry[n.Incarnation].Apart // the reference belongs to the original volume
		listed := slices.ContainsFunc(refs, func(o bucket.ListedObject) bool { return o.RefID == n.RefID })
		if !listed && !inherited && len(p.missingRefs) < maxOrphans {
			p.missingRefs = append(p.missingRefs, missingRef{recs.current, n.Marker})
		}
	}
}

// restoreRefs recreates the missing references of markers that still exist. If an object is already
// being deleted, a later pass reports it as missing.
func (p *pass) restoreRefs(ctx context.Context) error {
	for i, u := range p.missingRefs {
		if i == 0 || u.part.key != p.missingRefs[i-1].part.key {
			p.refIDs = map[marker.RefID]bool{}
			for _, inc := range u.part.incs {
				for _, n := range p.Volume.Named(inc) {
					p.refIDs[n.RefID] = true
				}
			}
		}
		if !p.refIDs[u.rec.RefID] {
			continue
		}
		stem := bucket.Stem(u.part.reg.Stem(u.rec))
		_, err := p.Store.Head(ctx, stem.Ref(u.rec.RefID))
		if err == nil { // it was written after the listing
			continue
		}
		if !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
		err = remote.Of(p.registry[u.rec.Incarnation], u.rec).Adopt(ctx, p.Shared.Group)
		switch {
		case errors.Is(err, share.ErrNotAdoptable):
			p.Log.Error("this volume's reference to a shared object was missing, and the "+
				"object may be deleted; the next comparison with the store will check", "object", stem.Log(), "err", err, alert.Event())
		case err != nil:
			return err
		default:
			p.Log.Warn("recreated a missing reference to a shared object; check whether `tierfs gc` was run on this volume", "object", stem.Log(), alert.Event())
		}
	}
	return nil
}

// release schedules the deletion of the unreferenced uploads that are older than before, and
// deletes claims of that age.
func (p *pass) release(ctx context.Context, before time.Time) error {
	var claims []string
	for _, u := range p.unreferenced {
		switch {
		case !u.Newest.Before(before):
		case u.Record.UploadID == 0:
			for _, suffix := range u.Suffixes {
				claims = append(claims, u.Stem()+suffix)
			}
		default:
			p.Shared.Release(bucket.Stem(u.Stem()))
			p.Released++
			p.Orphans.Uploads++
			p.Orphans.Bytes += u.Bytes()
		}
	}
	if len(claims) == 0 {
		return nil
	}
	return p.Store.Delete(ctx, claims...)
}

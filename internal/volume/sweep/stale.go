package sweep

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Stale describes the search for stale references. A reference is stale if the volume wrote it before
// a restore, and its marker or tombstone was lost with the disk. It would keep its object forever.
type Stale struct {
	Before time.Time // when the restore began, so that its own references are never stale
	// Unused returns those of the volume's references that nothing in the volume names. It fails with
	// [ErrPostponed] if it cannot tell, and unless the store confirms that the mount is the owner.
	Unused func(context.Context, []Reference) ([]Reference, error)
}

// Reference is a reference that the volume has written.
type Reference struct {
	Upload    bucket.Stem
	ID        marker.RefID
	Partition string // as in [bucket.Registration.Shared]
}

// ErrPostponed reports that a missing or unreadable file may name any reference.
var ErrPostponed = errors.New("the volume's references are not all known")

// staleSearch is the state of the search in one pass.
type staleSearch struct {
	found     []Reference
	partition string       // of the last upload
	ours      bool         // the volume has or had that partition
	sampled   map[int]bool // the numbers of references of the uploads that were read there
}

// findStale notes the volume's references to an upload that none of its markers names.
//
// Only its content says whose a reference is, and most partitions of a large cluster were never the
// volume's. There, findStale reads one upload for each number of references, because a stale
// reference raises that number.
func (p *pass) findStale(ctx context.Context, recs *markerIter, u bucket.Upload, refs []bucket.ListedObject) error {
	s := &p.stale
	if partition := path.Dir(u.Prefix); partition != s.partition {
		*s = staleSearch{found: s.found, partition: partition, ours: p.hasPartition(partition), sampled: map[int]bool{}}
	}
	if !s.ours && s.sampled[len(refs)] {
		return nil
	}
	var markers []bucket.KnownMarker
	if next, ok := recs.stem(); ok && next == u.Stem() {
		markers = recs.next()
	}
	for _, ref := range refs {
		named := slices.ContainsFunc(markers, func(m bucket.KnownMarker) bool { return m.RefID == ref.RefID })
		if named || !ref.Modified.Before(p.Shared.Stale.Before) {
			continue
		}
		s.sampled[len(refs)] = true
		own, err := p.wrote(ctx, ref)
		if err != nil {
			return err
		}
		if own {
			s.ours = true
			s.found = append(s.found, Reference{bucket.Stem(u.Stem()), ref.RefID, s.partition})
		}
	}
	return nil
}

func (p *pass) hasPartition(shared string) bool {
	for _, reg := range p.registry {
		if reg.Shared == shared {
			return true
		}
	}
	return false
}

// wrote reports whether the volume has certainly written a reference for a segment of its own. The
// reference of an attached segment does not count, because a restore can miss a recent attach.
func (p *pass) wrote(ctx context.Context, ref bucket.ListedObject) (bool, error) {
	if ref.Size <= 0 || ref.Size > share.MaxControlSize {
		return false, nil
	}
	content, err := objstore.ReadAll(ctx, p.Store, ref.Key, ref.Size)
	if objstore.IsObjectFault(err) {
		return false, nil
	}
	return share.ReferrerOf(content) == share.Referrer{Volume: p.Shared.Group.Volume, ID: p.Shared.Group.ID}, err
}

// deleteStale deletes the stale references. It then releases their uploads, which deletes those
// without another reference.
func (p *pass) deleteStale(ctx context.Context) error {
	if len(p.stale.found) == 0 {
		return nil
	}
	unused, err := p.Shared.Stale.Unused(ctx, p.stale.found)
	if errors.Is(err, ErrPostponed) {
		p.ReferencesPostponed = true
		return nil
	}
	if err != nil || len(unused) == 0 {
		return err
	}
	var keys []string
	for _, ref := range unused {
		keys = append(keys, ref.Upload.Ref(ref.ID))
	}
	if err := p.Store.Delete(ctx, keys...); err != nil {
		return err
	}
	p.StaleReferences = len(keys)

	for _, ref := range unused {
		p.Shared.Release(ref.Upload)
		p.Released++
	}
	return nil
}

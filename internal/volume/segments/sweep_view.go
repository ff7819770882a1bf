package segments

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/marker"
)

// Stored is the view of the volume for a sweep, which compares the store with the volume's markers.
// It examines one partition at a time, and holds no lock in between.
type Stored struct {
	v          *Volume
	registry   map[marker.Incarnation]storefmt.Registration
	partitions map[marker.Incarnation]*Partition
	// moved has the markers of segments that are no longer in the partition of their incarnation.
	// It is nil until findMoved has run.
	moved map[marker.Incarnation][]storefmt.Named
}

// Stored returns a view for one sweep. The caller must have waited for [Volume.Complete].
func (v *Volume) Stored() *Stored {
	s := &Stored{v: v, partitions: map[marker.Incarnation]*Partition{}}
	v.mu.RLock()
	defer v.mu.RUnlock()
	s.registry = v.registry.All() // under v.mu, so that no partition has a newer incarnation
	for _, p := range v.partitions {
		if inc := p.state.ID(); !inc.IsZero() {
			s.partitions[inc] = p
		}
	}
	return s
}

// Registry returns the location of each incarnation's objects.
func (s *Stored) Registry() map[marker.Incarnation]storefmt.Registration { return s.registry }

// Dirs returns the key prefixes that belong to the volume, in ascending order. There can be
// several, because older versions allowed store.prefix to change. Prefixes that a clone has
// inherited belong to the original, and are left out.
func (s *Stored) Dirs() []string {
	name := s.v.Identity().Name
	dirs := []string{storefmt.JoinKey(s.v.opt.Prefix, name)}
	for _, r := range s.registry {
		if prefix, ok := r.PrefixOf(name); ok && !s.v.owner.Inherited(r) && !s.v.owner.OwnsKeys(r) {
			dirs = append(dirs, storefmt.JoinKey(prefix, name))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// Named returns the markers of an incarnation, sorted by base offset and upload id.
func (s *Stored) Named(inc marker.Incarnation) []storefmt.Named {
	p := s.partitions[inc]
	if p == nil {
		s.findMoved()
		return s.moved[inc]
	}
	out := namedUploads(p)
	return slices.DeleteFunc(out, func(n storefmt.Named) bool { return n.Incarnation != inc })
}

func namedUploads(p *Partition) (out []storefmt.Named) {
	for _, seg := range p.Segments() {
		if hasObject(seg.State) {
			out = append(out, storefmt.Named{Record: seg.Record, Local: seg.State == Uploaded})
		}
	}
	return out
}

// findMoved collects the markers whose incarnation has no partition. Their segments were moved to
// another partition, or their partition has a new incarnation.
func (s *Stored) findMoved() {
	if s.moved != nil {
		return
	}
	s.moved = map[marker.Incarnation][]storefmt.Named{}
	for _, p := range s.v.Partitions() {
		for _, n := range namedUploads(p) {
			if s.partitions[n.Incarnation] == nil {
				s.moved[n.Incarnation] = append(s.moved[n.Incarnation], n)
			}
		}
	}
	for _, all := range s.moved {
		slices.SortFunc(all, func(a, b storefmt.Named) int {
			return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.UploadID, b.UploadID))
		})
	}
}

// BuryOrphans waits for the scan, and then calls [Volume.BuryOrphans].
func (s *Stored) BuryOrphans(ctx context.Context, all []storefmt.Upload, before time.Time) (storefmt.Buried, error) {
	if err := s.v.Complete(ctx); err != nil { // a directory that is not scanned yet may refer to the uploads
		return storefmt.Buried{}, err
	}
	return s.v.BuryOrphans(ctx, all, before)
}

// GiveUpObject makes a segment whose object is lost local, so that it is uploaded again. It returns
// false if the segment's data is not local, or if rec is no longer the segment's marker.
func (s *Stored) GiveUpObject(rec marker.Record) (bool, error) {
	p := s.partitions[directoryIncarnation(s.v, rec.Incarnation)]
	if p == nil {
		return false, nil
	}
	segments := p.Segments()
	i := slices.IndexFunc(segments, func(seg Segment) bool { return seg.State == Uploaded && seg.Record == rec })
	if i < 0 {
		return false, nil
	}
	return true, s.v.GiveUpObject(segments[i].File)
}

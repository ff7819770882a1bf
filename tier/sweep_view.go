package tier

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
)

// Stored tells a comparison with the store what the volume's records name there. It looks at one partition at a time, and holds no
// lock in between.
type Stored struct {
	v          *Volume
	registry   map[marker.Incarnation]source.Registration
	partitions map[marker.Incarnation]*Partition
	// moved are the records of segments that are not in the partition of their incarnation any more; nil: not looked for yet.
	moved map[marker.Incarnation][]source.Named
}

// Stored begins a comparison. The caller has waited for [Volume.Complete].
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

// Registry returns where the objects of each incarnation are.
func (s *Stored) Registry() map[marker.Incarnation]source.Registration { return s.registry }

// Dirs are the directories of keys that are the volume's, ascending: a released version may have
// let store.prefix change. Those that a clone has inherited are the original's.
func (s *Stored) Dirs() []string {
	name := s.v.Identity().Name
	dirs := []string{source.JoinKey(s.v.opt.Prefix, name)}
	for _, r := range s.registry {
		if prefix, ok := r.PrefixOf(name); ok && !s.v.owner.Inherited(r) && !s.v.owner.OwnsKeys(r) {
			dirs = append(dirs, source.JoinKey(prefix, name))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// Named returns the records of an incarnation, by start offset and upload.
func (s *Stored) Named(inc marker.Incarnation) []source.Named {
	p := s.partitions[inc]
	if p == nil {
		s.findMoved()
		return s.moved[inc]
	}
	out := namedUploads(p)
	return slices.DeleteFunc(out, func(n source.Named) bool { return n.Incarnation != inc })
}

func namedUploads(p *Partition) (out []source.Named) {
	for _, seg := range p.Segments() {
		if hasObject(seg.State) {
			out = append(out, source.Named{Record: seg.Record, Local: seg.State == Uploaded})
		}
	}
	return out
}

// findMoved looks for records that another partition has, or one that was given a new incarnation.
func (s *Stored) findMoved() {
	if s.moved != nil {
		return
	}
	s.moved = map[marker.Incarnation][]source.Named{}
	for _, p := range s.v.Partitions() {
		for _, n := range namedUploads(p) {
			if s.partitions[n.Incarnation] == nil {
				s.moved[n.Incarnation] = append(s.moved[n.Incarnation], n)
			}
		}
	}
	for _, all := range s.moved {
		slices.SortFunc(all, func(a, b source.Named) int {
			return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.UploadID, b.UploadID))
		})
	}
}

// BuryOrphans is [Volume.BuryOrphans].
func (s *Stored) BuryOrphans(ctx context.Context, all []source.Upload, before time.Time) (source.Buried, error) {
	if err := s.v.Complete(ctx); err != nil { // what is not read yet may name them
		return source.Buried{}, err
	}
	return s.v.BuryOrphans(ctx, all, before)
}

// GiveUpObject makes a segment local again whose object is lost, so that it is uploaded anew. It returns false if its own file has
// not its bytes, or if the record is not its own any more.
func (s *Stored) GiveUpObject(rec marker.Record) (bool, error) {
	p := s.partitions[rec.Incarnation]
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

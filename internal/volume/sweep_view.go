package volume

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/internal/volume/membership"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/marker"
)

// A Sweeper gives a sweep its view of the volume.
type Sweeper struct {
	*sweep.Orphans
	table      *Table
	scanner    *Scanner
	transfers  *Transfers
	repairer   *Repairer
	references *referenceFinder
	member     *membership.Member
	group      *share.Group
}

// sweptTable implements [sweep.Table], so that Table need not export these methods.
type sweptTable struct {
	*Table
	references *referenceFinder
}

func (t sweptTable) InUse(uploads []marker.Marker) *deletion.Usage {
	return t.references.inUse(uploads)
}

func (t sweptTable) AnyStateUnreadable() bool { return t.anyStateUnreadable() }

func (t sweptTable) DirOf(inc marker.Incarnation) (linux.Handle, bool) {
	p := t.partitionByIncarnation(inc)
	if p == nil {
		return linux.Handle{}, false
	}
	return p.dir, true
}

func (t sweptTable) EachMarker(visit func(marker.Marker)) {
	for _, f := range t.allFiles() {
		f.mu.RLock()
		if f.hasMarker() {
			visit(*f.rec)
		}
		f.mu.RUnlock()
	}
}

// SweepView is the view of the volume for a sweep, which compares the store with the volume's
// markers. It examines one partition at a time, and holds no lock in between.
type SweepView struct {
	sweeper    *Sweeper
	registry   map[marker.Incarnation]bucket.Registration
	partitions map[marker.Incarnation]*Partition
	// moved has the markers of segments that are no longer in the partition of their incarnation.
	// It is nil until findMoved has run.
	moved map[marker.Incarnation][]bucket.KnownMarker
}

// View returns a view for one sweep. The caller must have waited for [Scanner.Wait].
func (sw *Sweeper) View() *SweepView {
	registry, partitions := sw.table.byIncarnation()
	return &SweepView{sweeper: sw, registry: registry, partitions: partitions}
}

// Registry returns the location of each incarnation's objects.
func (s *SweepView) Registry() map[marker.Incarnation]bucket.Registration { return s.registry }

// Dirs returns the key prefixes that belong to the volume, in ascending order. There can be
// several, because older versions allowed store.prefix to change. Prefixes that a clone has
// inherited belong to the original, and are left out.
func (s *SweepView) Dirs() []string {
	name := s.sweeper.Owner.Identity().Name
	dirs := []string{bucket.JoinKey(s.sweeper.Prefix, name)}
	for _, r := range s.registry {
		if prefix, ok := r.PrefixOf(name); ok && !s.sweeper.Owner.Inherited(r) && !s.sweeper.Owner.OwnsKeys(r) {
			dirs = append(dirs, bucket.JoinKey(prefix, name))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// Named returns the markers of an incarnation, sorted by base offset and upload id.
func (s *SweepView) Named(inc marker.Incarnation) []bucket.KnownMarker {
	p := s.partitions[inc]
	if p == nil {
		s.findMoved()
		return s.moved[inc]
	}
	out := p.namedUploads()
	return slices.DeleteFunc(out, func(n bucket.KnownMarker) bool { return n.Incarnation != inc })
}

func (p *Partition) namedUploads() (out []bucket.KnownMarker) {
	for _, seg := range p.Segments() {
		if hasObject(seg.State) {
			out = append(out, bucket.KnownMarker{Marker: seg.Record, Local: seg.State == Uploaded})
		}
	}
	return out
}

// findMoved collects the markers whose incarnation has no partition. Their segments were moved to
// another partition, or their partition has a new incarnation.
func (s *SweepView) findMoved() {
	if s.moved != nil {
		return
	}
	s.moved = map[marker.Incarnation][]bucket.KnownMarker{}
	for _, p := range s.sweeper.table.Partitions() {
		for _, n := range p.namedUploads() {
			if s.partitions[n.Incarnation] == nil {
				s.moved[n.Incarnation] = append(s.moved[n.Incarnation], n)
			}
		}
	}
	for _, all := range s.moved {
		slices.SortFunc(all, func(a, b bucket.KnownMarker) int {
			return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.UploadID, b.UploadID))
		})
	}
}

// TombstoneOrphans waits for the scan, and then calls [sweep.Orphans.TombstoneOrphans].
func (s *SweepView) TombstoneOrphans(ctx context.Context, all []bucket.Upload, before time.Time) (bucket.OrphanResult, error) {
	if err := s.sweeper.scanner.Wait(ctx); err != nil { // a directory that is not scanned yet may refer to the uploads
		return bucket.OrphanResult{}, err
	}
	return s.sweeper.TombstoneOrphans(ctx, all, before)
}

// DiscardUpload makes a segment whose object is lost local, so that it is uploaded again. It
// returns false if the segment's data is not local, or if rec is no longer the segment's marker.
func (s *SweepView) DiscardUpload(rec marker.Marker) (bool, error) {
	p := s.partitions[s.sweeper.references.directoryIncarnation(rec.Incarnation)]
	if p == nil {
		return false, nil
	}
	segments := p.Segments()
	i := slices.IndexFunc(segments, func(seg Segment) bool { return seg.State == Uploaded && seg.Record == rec })
	if i < 0 {
		return false, nil
	}
	return true, s.sweeper.transfers.DiscardUpload(segments[i].File)
}

// Shared returns the parameters for the sweep of shared objects, or nil if the volume has never
// shared any.
func (s *SweepView) Shared() *sweep.Shared {
	var dirs []string
	if group := s.sweeper.member.GroupName(); group != "" {
		dirs = append(dirs, bucket.GroupDir(s.sweeper.member.Sharing.Prefix, group))
	}
	for _, r := range s.registry {
		if dir := bucket.SharedDirOf(r.Shared); dir != "" {
			dirs = append(dirs, dir)
		}
	}
	if len(dirs) == 0 {
		return nil
	}
	slices.Sort(dirs)
	return &sweep.Shared{Group: s.sweeper.group, Dirs: slices.Compact(dirs), Clone: s.sweeper.Owner.IsClone()}
}

// Stale returns the parameters of the search for the references that a restore has left.
func (s *SweepView) Stale() *sweep.Stale { return s.sweeper.Stale() }

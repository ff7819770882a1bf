package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/sharekey"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/marker"
)

// Target describes what to remove.
type Target struct {
	Volume string // its name
	// Earlier selects only the objects of the volumes that had the name before the current volume.
	Earlier bool
}

// Plan says what [Plan.Run] deletes.
type Plan struct {
	Target
	Broker string    // as [catalog.Volume.Broker]; empty for an earlier volume
	Clone  bool      // the volume is a drill or a forked disk
	Seen   time.Time // when tierfs last wrote an object of it, by the store's clock
	State  State
	// Refusal says why nothing may be deleted. It wraps [ErrInUse], [ErrNewerVersion] or [ErrUndecided].
	Refusal error

	// Objects and Bytes count what is deleted below the volume's name, and the recovery points.
	Objects, Bytes int64
	// References counts the references on shared uploads that are deleted. SharedSegments and
	// SharedBytes count the uploads that have no other reference.
	References, SharedSegments, SharedBytes int64
	// Lost are the records that the store has only in the deleted objects. It is nil after a refusal.
	Lost []catalog.Range
	// Kept counts the segments that stay because another volume needs them, by the name of that volume.
	// The name of a volume under another prefix begins with that prefix.
	Kept map[string]int
	// KeptTails are the records for which the volume's backup stays: the store has no other copy of
	// them, and another volume has their partition.
	KeptTails []catalog.TailRange
	// Foreign are the keys that tierfs did not write. They are left alone.
	Foreign []string

	opt      Options
	guard    *guard
	id       string          // of the volume, for references that are written again
	members  []string        // keys of its member objects
	releases []share.Release // each deletes its upload if no other reference remains
	drops    []share.Release // for these, only the reference is deleted
	batches  [][]object      // its own objects, in the order of their deletion
}

// Prepare finds what the store has of a volume. It fails with [ErrNothingToRemove] if there is nothing.
func Prepare(ctx context.Context, o Options, t Target) (*Plan, error) {
	c, now, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	s := &survey{
		Options: o, catalog: c, volume: c.Volume(t.Volume), shared: sharedObjects{members: map[string][]string{}},
		private: map[string]bool{}, uploads: map[string]*upload{}, named: map[string]marker.RefID{},
		origins: map[string]bool{}, needed: map[string]*catalog.Volume{}, clones: map[string]bool{},
	}
	if s.volume == nil {
		s.volume = &catalog.Volume{Name: t.Volume}
	}
	p := &Plan{Target: t, Kept: map[string]int{}, opt: o}
	if err := p.evaluate(ctx, s, now); err != nil {
		return nil, err
	}
	if err := s.findReferences(ctx); err != nil {
		return nil, err
	}
	if err := s.findNeeded(ctx); err != nil {
		return nil, err
	}
	if err := p.planTails(ctx, s); err != nil {
		return nil, err
	}
	if err := s.findPoints(ctx); err != nil {
		return nil, err
	}
	deletions := slices.Concat(p.addShared(s), p.addOwn(s))
	if s.own.seen.IsZero() {
		if p.References == 0 && len(p.Kept) == 0 {
			return nil, fmt.Errorf("%w: the store has no tierfs objects of volume %s", ErrNothingToRemove, t.Volume)
		}
		p.State = stateOf(s.volume, p.Seen, now)
		s.refuseIfInUse(p.State)
	}
	p.Refusal = s.refusal
	if p.Refusal != nil {
		return p, nil
	}
	var keys []string
	for _, o := range slices.Concat(s.own.packs, s.own.manifests) {
		keys = append(keys, o.key)
	}
	p.Lost, err = c.Exclusive(ctx, c.Volume(t.Volume), deletions, keys)
	if errors.Is(err, remote.ErrNewerObject) {
		p.Refusal = fmt.Errorf("%w: %w; use that version", ErrNewerVersion, err)
		p.Lost = nil
		err = nil
	}
	return p, err
}

// evaluate lists the objects below the volume's name, and decides whether they may be removed.
func (p *Plan) evaluate(ctx context.Context, s *survey, now time.Time) (err error) {
	v := s.volume
	s.own, err = listOwn(ctx, s.Options, v.Name)
	if err != nil {
		return err
	}
	if own := s.own; v.Seen.IsZero() && len(own.owner) > 0 && len(own.private) == 0 && own.newerVersionKey == "" {
		// The catalog found nothing of a volume here, so the file only has an owner object's name.
		own.foreign = append(own.foreign, own.owner[0].key)
		own.owner = nil
		own.seen = time.Time{}
	}
	e, err := findEarlier(ctx, s.Store, v, s.own)
	if err != nil {
		return err
	}
	var changed bool
	p.guard, changed, err = newGuard(ctx, s.Store, s.own.dir, v, !p.Earlier)
	if err != nil {
		return err
	}
	if s.own.newerVersionKey != "" {
		s.refuseNewerVersion(s.own.newerVersionKey)
	}
	switch {
	case p.Earlier && e == nil:
		return fmt.Errorf("%w: the store has no heartbeat of an earlier volume named %s", ErrNothingToRemove, v.Name)
	case p.Earlier:
		s.earlier = e
		p.id = e.id
		p.Seen = e.seen
		p.State = Replaced
		if err := e.narrow(ctx, s); err != nil {
			return err
		}
	default:
		p.id, p.Broker, p.Clone, p.Seen, p.State = v.Owner.Volume, v.Broker(), v.Clone(), s.own.seen, stateOf(v, s.own.seen, now)
	}
	if changed {
		p.State = InUse
	}
	if p.State == InUse && e != nil && !p.Earlier {
		s.refuse(fmt.Errorf("%w; --earlier removes only the objects of the earlier volume with that name", ErrInUse))
	}
	s.refuseIfInUse(p.State)
	for _, o := range s.own.private {
		stem, _ := s.own.parse(o)
		s.private[stem] = true
	}
	return nil
}

func (s *survey) refuseNewerVersion(key string) {
	s.refuse(fmt.Errorf("%w: this version does not recognize %s; use the version that wrote "+
		"the object, or delete the object manually if tierfs did not write it", ErrNewerVersion, key))
}

func (s *survey) refuseIfInUse(state State) {
	if state == InUse {
		s.refuse(fmt.Errorf("%w; unmount it, or if its mount has crashed, run the command again after %.0f minutes", ErrInUse, storefmt.HeartbeatTimeout.Minutes()))
	}
}

// keeps reports whether an upload stays because a volume needs it, and counts it. Uploads that the
// current volume has adopted from an earlier volume are not counted, because it now owns them.
func (p *Plan) keeps(s *survey, stem string, count bool) bool {
	v := s.needed[stem]
	if v != nil && v != s.volume && count {
		p.Kept[v.Name]++
	}
	return v != nil
}

// addShared plans the removal of the volume's references, and returns the uploads that leave its
// history.
func (p *Plan) addShared(s *survey) (deletions []catalog.Deletion) {
	last := s.lastOfCluster()
	inUse := s.groupsOfOthers()
	p.Foreign = slices.Concat(s.own.foreign, s.shared.foreign)
	for _, u := range s.shared.uploads {
		stem := string(u.stem)
		ours, others := u.count()
		p.noteReferences(s, u)
		// The sweep of any member deletes uploads without a reference. gc deletes those that an
		// interrupted run may have left, and all of them if no member remains.
		unswept := last && !inUse[sharekey.DirOf(stem)]
		mayDelete := !u.outside && (!p.Clone || unswept)
		orphan := len(u.refs) == 0 && mayDelete && (u.pendingDeletion || unswept || s.earlier == nil && s.named[stem] != 0)
		if ours == 0 && !orphan || p.keeps(s, stem, ours > 0) {
			continue
		}
		if u.newerVersionKey != "" {
			s.refuseNewerVersion(u.newerVersionKey)
		}
		if mayDelete {
			p.releases = append(p.releases, u.releases()...)
		} else {
			p.drops = append(p.drops, u.releases()...)
		}
		p.References += int64(ours)
		if others == 0 && u.size > 0 {
			p.SharedSegments, p.SharedBytes = p.SharedSegments+1, p.SharedBytes+u.size
		}
		if u.size > 0 && s.leavesHistory(u) {
			deletions = append(deletions, catalog.Deletion{Stem: stem, Path: u.partition, Start: u.start})
		}
	}
	for dir, keys := range s.shared.members {
		if s.earlier == nil && s.isName(dir) {
			p.members = append(p.members, keys...)
		}
	}
	for _, key := range s.shared.outsideMembers {
		if s.earlier == nil && key == share.MemberKey(sharekey.DirOf(key), s.own.dir) {
			p.members = append(p.members, key)
		}
	}
	return deletions
}

// noteReferences notes the references that tierfs did not write. It also dates a volume of which
// only references are left.
func (p *Plan) noteReferences(s *survey, u *upload) {
	for _, r := range u.refs {
		if !r.ours && r.by.Volume == "" && !u.outside {
			p.Foreign = append(p.Foreign, r.key)
		}
		if r.ours && s.own.seen.IsZero() && r.stored.After(p.Seen) {
			p.Seen = r.stored
		}
	}
}

// releases returns one release for each reference that is removed, or one for an upload without any.
func (u *upload) releases() (out []share.Release) {
	for _, r := range u.refs {
		if r.ours {
			out = append(out, share.Release{Upload: u.stem, RefID: r.id, Shift: r.by.Shift})
		}
	}
	if len(u.refs) == 0 {
		out = append(out, share.Release{Upload: u.stem})
	}
	return out
}

// addOwn plans the removal of the objects below the volume's name, and returns its private uploads.
func (p *Plan) addOwn(s *survey) (deletions []catalog.Deletion) {
	private := slices.DeleteFunc(s.own.private, func(o object) bool {
		stem, k := s.own.parse(o)
		isSegment := k.Suffix == storefmt.LogSuffix
		if p.keeps(s, stem, isSegment) {
			return true
		}
		if isSegment {
			deletions = append(deletions, catalog.Deletion{Stem: stem, Path: k.Path, Start: k.Start})
		}
		return false
	})
	// The indexes go before their packs, or an interrupted run would leave the appearance of a loss.
	// The recovery points go before the objects that name their cluster.
	p.batches = [][]object{private, s.points, s.own.indexes, s.own.packs, s.own.manifests}
	if len(p.Kept)+len(p.KeptTails) == 0 { // otherwise the volume stays in the list, for a later run
		p.batches = append(p.batches, s.own.heartbeats, s.own.owner)
	}
	for _, batch := range p.batches {
		for _, o := range batch {
			p.Objects, p.Bytes = p.Objects+1, p.Bytes+o.size
		}
	}
	return deletions
}

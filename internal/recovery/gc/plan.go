package gc

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
)

// Target describes what to remove.
type Target struct {
	Volume string // its name
	// Earlier selects only the objects of the volumes that had the name before the current volume.
	Earlier bool
	// Cluster is the id of a cluster, and selects all of its volumes instead of Volume.
	Cluster string
}

// Plan says what [Plan.Run] deletes.
type Plan struct {
	Target
	Broker string    // as [catalog.Volume.Broker]; empty for an earlier volume
	Clone  bool      // the volume comes from `restore --as` or a forked disk
	Seen   time.Time // when tierfs last wrote an object of it, by the store's clock
	State  State     // of a cluster: that of the volume that is most likely in use
	// Volumes are those of the cluster, without their usage. The following are not removed: Clones
	// names its clones, Unidentified the volumes whose cluster is unknown, and Reused
	// the other volumes under whose names an earlier disk of an unknown cluster has left objects.
	Volumes                      []Volume
	Clones, Unidentified, Reused []string
	// Reformatted are the cluster's volumes that belong to another cluster by now.
	Reformatted []Reformatted
	// Refusal says why nothing may be deleted. It wraps [ErrInUse], [ErrNewerVersion] or [ErrUndecided].
	Refusal error

	// Objects and Bytes count what is deleted below the volumes' names, the recovery points, the
	// status summaries, the attach requests and the objects of realignments.
	Objects, Bytes int64
	// References counts the references on shared uploads that are deleted. SharedSegments and
	// SharedBytes count the uploads that are deleted, because they have no other reference.
	References, SharedSegments, SharedBytes int64
	// Lost are the records that the store has only in the deleted objects. It is nil after a refusal.
	Lost []catalog.Range
	// Attached has the partitions of a cluster that a remaining volume has attached and still has, each
	// with an offset that the attach has reached.
	Attached map[Partition]uint64
	// DeletedTopics has the ids of the topics that the cluster itself had deleted.
	DeletedTopics map[string]bool
	// Kept counts the segments that stay because another volume needs them, by the name of that volume.
	// The name of a volume under another prefix begins with that prefix.
	Kept map[string]int
	// KeptTails are the records for which the volume's backup stays: the store has no other copy of
	// them, and another volume has their partition.
	KeptTails []catalog.TailRange
	// Foreign are the keys that tierfs did not write. They are left alone.
	Foreign []string

	opt     Options
	counted map[bucket.Stem]bool // the uploads in SharedSegments
	guard   *guard
	volumes []*removal
	first   []string   // keys of their member objects and of the cluster's attach requests and realignments
	notice  string     // the [bucket.ClusterRemovalKey]; empty unless a cluster is removed
	batches [][]object // their own objects, in the order of their deletion
}

// Prepare finds what the store has of a volume or a cluster. It fails with [ErrNothingToRemove] if
// there is nothing.
func Prepare(ctx context.Context, o Options, t Target) (*Plan, error) {
	c, now, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	s := &survey{
		Options: o, catalog: c, shared: sharedObjects{members: map[string][]string{}},
		private: map[string]bool{}, uploads: map[string]*upload{}, needed: map[string]*catalog.Volume{}, clones: map[string]bool{},
		remaining: map[string]*catalog.Volume{},
	}
	p := &Plan{
		Target: t, State: Gone, Kept: map[string]int{}, opt: o, counted: map[bucket.Stem]bool{},
		guard: &guard{Store: o.Store, users: map[string][]*claim{}, foreign: map[string]bool{}},
	}
	if err := p.read(ctx, s, now); err != nil {
		return nil, err
	}
	p.volumes = s.volumes
	deletions := slices.Concat(p.addShared(s), p.addOwn(s))
	if len(s.volumes)+len(p.Reformatted) == 0 {
		if err := p.addOrphans(ctx, s); err != nil {
			return nil, err
		}
	}

	hasObjects := slices.ContainsFunc(s.volumes, func(v *removal) bool { return !v.own.seen.IsZero() })
	if !hasObjects && len(p.Reformatted) == 0 {
		if err := p.evaluateRemains(s, now); err != nil {
			return nil, err
		}
	}
	if p.Cluster != "" {
		p.refuseNewCluster(s, now)
	}
	p.Refusal = s.refusal
	if p.Refusal != nil || len(s.volumes)+len(p.Reformatted) == 0 {
		return p, nil
	}
	if p.Cluster != "" {
		p.Attached, err = s.findAttached(ctx)
		if err != nil {
			return nil, fmt.Errorf("find the attached topics: %w", err)
		}
	}
	p.DeletedTopics, err = s.findDeleted(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the deleted topics: %w", err)
	}
	return p, p.findLost(ctx, s, deletions)
}

// read completes the survey.
func (p *Plan) read(ctx context.Context, s *survey, now time.Time) error {
	if err := p.selectVolumes(ctx, s); err != nil {
		return err
	}
	for _, v := range s.volumes {
		if err := p.evaluate(ctx, s, v, now); err != nil {
			return err
		}
	}
	if err := s.findPoints(ctx, p.Cluster); err != nil || len(s.volumes)+len(p.Reformatted) == 0 {
		return err
	}
	if err := s.findReferences(ctx); err != nil {
		return err
	}
	if err := s.findNeeded(ctx); err != nil {
		return err
	}
	return p.planTails(ctx, s)
}

// evaluateRemains decides on a target that has no objects below the name of a volume.
func (p *Plan) evaluateRemains(s *survey, now time.Time) error {
	remains := slices.Concat(s.points, s.summaries, s.commands)
	hasOrphans := len(s.volumes) == 0 && len(p.volumes) > 0
	if p.References == 0 && len(p.Kept) == 0 && len(remains) == 0 && !s.begun && !hasOrphans {
		return p.nothingError(s)
	}
	for _, o := range remains {
		p.noteActivity(o.stored)
	}
	v := &catalog.Volume{}
	if len(s.volumes) == 1 {
		v = s.volumes[0].Volume
	}
	p.State = stateOf(v, p.Seen, now)
	if p.State == InUse {
		s.refuse(inUseError())
	}
	return nil
}

func (p *Plan) noteActivity(t time.Time) {
	if t.After(p.Seen) {
		p.Seen = t
	}
}

// evaluate lists the objects below a volume's name, and decides whether they may be removed.
func (p *Plan) evaluate(ctx context.Context, s *survey, v *removal, now time.Time) (err error) {
	v.own, err = listOwn(ctx, s.Options, v.Name)
	if err != nil {
		return err
	}
	own := v.own
	if v.Seen.IsZero() && len(own.owner) > 0 && len(own.private) == 0 && own.newerVersionKey == "" {
		// The catalog found nothing of a volume here, so the file only has an owner object's name.
		own.foreign = append(own.foreign, own.owner[0].key)
		own.owner = nil
		own.seen = time.Time{}
	}
	e, err := findEarlier(ctx, s.Store, v.Volume, own)
	if err != nil {
		return err
	}
	var changed bool
	v.claim, changed, err = readClaim(ctx, s.Store, own.dir, v.Volume, !p.Earlier)
	if err != nil {
		return err
	}
	p.guard.all = append(p.guard.all, v.claim)
	if own.newerVersionKey != "" {
		s.refuseNewerVersion(own.newerVersionKey)
	}
	v.id = v.Owner.Volume
	found := Volume{Name: v.Name, Node: v.Node, Seen: own.seen, State: stateOf(v.Volume, own.seen, now), Earlier: e != nil}
	if p.Earlier {
		if e == nil {
			return fmt.Errorf("%w: the store has no heartbeat of an earlier volume named %s", ErrNothingToRemove, v.Name)
		}
		s.earlier = e
		v.id = e.last.ID
		found.Seen = e.last.Seen
		found.State = Replaced
		if err := e.narrow(ctx, s); err != nil {
			return err
		}
	}
	if changed {
		found.State = InUse
	}
	p.addVolume(s, v, found)
	for _, o := range own.private {
		stem, _ := own.parse(o)
		s.private[stem] = true
	}
	return nil
}

// addVolume adds the state of a volume to the plan, and refuses the plan if the volume is in use.
func (p *Plan) addVolume(s *survey, v *removal, found Volume) {
	p.noteActivity(found.Seen)
	order := []State{Gone, Replaced, Unmounted, MayBeInUse, InUse}
	p.State = order[max(slices.Index(order, p.State), slices.Index(order, found.State))]
	switch {
	case p.Cluster != "":
		p.Volumes = append(p.Volumes, found)
		v.claim.volume = v.Name
	case !p.Earlier:
		p.Broker = v.Broker()
		p.Clone = v.Clone()
	}
	switch {
	case found.State != InUse:
	case p.Cluster != "":
		s.refuse(fmt.Errorf("%s: %w; if a new cluster has the same id, remove the lost volumes by name, but none that it uses", v.Name, inUseError()))
	case found.Earlier && !p.Earlier:
		s.refuse(fmt.Errorf("%w; --earlier removes only the objects of the earlier volume with that name", ErrInUse))
	default:
		s.refuse(inUseError())
	}
}

func (s *survey) refuseNewerVersion(key string) {
	s.refuse(fmt.Errorf("%w: this version does not recognize %s; use the version that wrote "+
		"the object, or delete the object manually if tierfs did not write it", ErrNewerVersion, key))
}

func inUseError() error {
	return fmt.Errorf("%w; unmount it, or if its mount has crashed, run the command again after %.0f minutes", ErrInUse, bucket.HeartbeatTimeout.Minutes())
}

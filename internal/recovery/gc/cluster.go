package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/summary"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// selectVolumes sets s.volumes, s.summaries and s.commands.
func (p *Plan) selectVolumes(ctx context.Context, s *survey) error {
	listed, err := summary.List(ctx, s.Store, s.Prefix)
	// The credentials for the removal of one volume may be for the volumes' keys only.
	if err != nil && (p.Cluster != "" || !errors.Is(err, objstore.ErrAuth)) {
		return err
	}
	if p.Cluster != "" {
		if err := p.selectCluster(ctx, s, listed); err != nil {
			return err
		}
		if err := p.findReformatted(ctx, s); err != nil {
			return err
		}
		p.notice = bucket.ClusterRemovalKey(s.Prefix, p.Cluster)
		err := bucket.PagerOf(s.Store, p.notice).Each(ctx, func(objstore.Info) { s.begun = true })
		if err != nil && !errors.Is(err, objstore.ErrAuth) { // see [Plan.announce]
			return err
		}
		return s.findCommands(ctx)
	}
	v := s.catalog.Volume(p.Volume)
	if v == nil {
		v = &catalog.Volume{Name: p.Volume}
	}
	s.cluster = v.Cluster
	s.addVolume(v)
	if !p.Earlier {
		s.addSummary(listed[v.Name])
	}
	return nil
}

func (s *survey) addSummary(o objstore.Info) {
	if o.Key != "" {
		s.summaries = append(s.summaries, object{o.Key, o.Size, o.Modified})
	}
}

// selectCluster selects the cluster's own volumes, and the summaries that its removed volumes have
// left. A clone has the cluster's id, but is a separate lineage.
func (p *Plan) selectCluster(ctx context.Context, s *survey, listed map[string]objstore.Info) error {
	s.cluster = p.Cluster
	for _, v := range s.catalog.Volumes() {
		stored := listed[v.Name]
		delete(listed, v.Name)
		cluster := v.Cluster
		if cluster == "" { // an earlier run may have deleted the only manifest that had the id
			published, err := s.readSummary(ctx, stored)
			if err != nil {
				return err
			}
			if published.VolumeID == v.Owner.Volume && published.Epoch == v.Owner.Epoch {
				cluster = published.Cluster
			}
		}
		switch {
		case cluster == "":
			p.Unidentified = append(p.Unidentified, v.Name)
		case cluster != p.Cluster:
		case v.Clone():
			p.Clones = append(p.Clones, v.Name)
		default:
			s.addVolume(v)
			s.addSummary(stored)
			continue
		}
		if v.Replaced.ID != "" {
			p.Reused = append(p.Reused, v.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		published, err := s.readSummary(ctx, listed[name])
		if err != nil {
			return err
		}
		if published.Cluster == p.Cluster {
			s.addSummary(listed[name])
		}
	}
	return nil
}

// findCommands sets s.commands.
func (s *survey) findCommands(ctx context.Context) error {
	mailbox, err := attachplan.Mailbox{Store: s.Store, Prefix: s.Prefix, Cluster: s.cluster}.Objects(ctx)
	if err != nil {
		return err
	}

	journal, err := bucket.RealignJournal{Store: s.Store, Prefix: s.Prefix, Cluster: s.cluster}.Objects(ctx)
	for _, o := range slices.Concat(mailbox, journal) {
		s.commands = append(s.commands, object{o.Key, o.Size, o.Modified})
	}
	return err
}

// refuseNewCluster refuses the plan if the store suggests that a new cluster has the id of the lost
// one. The heartbeats do not show that while the new cluster is stopped, or has no selected volume.
func (p *Plan) refuseNewCluster(s *survey, now time.Time) {
	const fix = "so a new cluster may have the same id; remove the lost volumes by name"
	for _, o := range slices.Concat(s.points, s.commands) {
		if o.stored.Sub(p.Seen) > inFlight && now.Sub(o.stored) <= bucket.HeartbeatTimeout {
			s.refuse(fmt.Errorf("%w: %s was written after the volumes had stopped, %s, or run the command again after %.0f minutes",
				ErrInUse, o.key, fix, bucket.HeartbeatTimeout.Minutes()))
			return
		}
	}
	for _, u := range s.shared.uploads {
		for _, r := range u.refs {
			if source := u.stoppedSource(r); source != nil {
				s.refuse(fmt.Errorf("%w: %s attached segments of %s after that volume had stopped, %s", ErrUndecided, r.of.Name, source.Name, fix))
				return
			}
		}
	}
}

// stoppedSource returns a removed volume from which another one has attached the upload with the
// reference r, if all such volumes had stopped by then. One is still running if a cluster attaches
// its own deleted topic.
func (u *upload) stoppedSource(r *reference) (source *removal) {
	if r.of == nil || r.by.Shift == 0 {
		return nil
	}
	for _, other := range u.refs {
		switch {
		case other.of == nil || other.by.Shift >= r.by.Shift:
		case !r.stored.After(other.of.own.seen):
			return nil
		default:
			source = other.of
		}
	}
	return source
}

// readSummary returns an empty summary if there is no usable one.
func (s *survey) readSummary(ctx context.Context, o objstore.Info) (*summary.Summary, error) {
	if o.Key == "" {
		return &summary.Summary{}, nil
	}
	published, err := summary.Read(ctx, s.Store, o)
	if summary.IsUnusable(err) {
		return &summary.Summary{}, nil
	}
	return published, err
}

// nothingError explains that the store has nothing of the plan's target.
func (p *Plan) nothingError(s *survey) error {
	if p.Cluster == "" {
		hint := nodeHint(p.Volume, s.catalog.Volumes())
		return fmt.Errorf("%w: no volume has the name %q%s", ErrNothingToRemove, p.Volume, hint)
	}
	var others []string
	for _, v := range s.catalog.Volumes() {
		if v.Cluster != "" && !v.Clone() {
			others = append(others, fmt.Sprintf("%q", v.Cluster))
		}
	}
	slices.Sort(others)
	err := fmt.Errorf("%w: no volume belongs to the cluster %q, clones aside", ErrNothingToRemove, p.Cluster)
	if len(others) > 0 {
		err = fmt.Errorf("%w; the store has %s", err, strings.Join(slices.Compact(others), ", "))
	}
	if len(p.Unidentified) > 0 {
		err = fmt.Errorf("%w; these volumes have no cluster id: %s", err, strings.Join(p.Unidentified, ", "))
	}
	if len(p.Reused) > 0 {
		err = fmt.Errorf("%w; --earlier selects the earlier disks with these names: %s", err, strings.Join(p.Reused, ", "))
	}
	return err
}

// nodeHint names the volumes of a node whose id was given as a volume's name, or returns "". It suggests
// no similar name, which would be that of another broker.
func nodeHint(typed string, volumes []*catalog.Volume) string {
	var names []string
	for _, v := range volumes {
		if v.Node == typed {
			names = append(names, v.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ", which is the node id of " + strings.Join(names, ", ")
}

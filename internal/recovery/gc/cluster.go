package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierfs/tierfs/internal/archive/catalog"
	"github.com/tierfs/tierfs/internal/format/summary"
	"github.com/tierfs/tierfs/objstore"
)

// selectVolumes sets s.volumes and s.summaries.
func (p *Plan) selectVolumes(ctx context.Context, s *survey) error {
	listed, err := summary.List(ctx, s.Store, s.Prefix)
	if err != nil && !errors.Is(err, objstore.ErrAuth) { // the credentials may be for the volumes' keys only
		return err
	}
	if p.Cluster != "" {
		return p.selectCluster(ctx, s, listed)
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
// left. A clone has the cluster's id, but is a separate history.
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
		if !v.Replaced.IsZero() {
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
		return fmt.Errorf("%w: the store has no tierfs objects of volume %s", ErrNothingToRemove, p.Volume)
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
	return err
}

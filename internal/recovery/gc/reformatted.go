package gc

import (
	"context"
	"fmt"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// Reformatted is a volume of the removed cluster whose log directory was formatted for another one.
// The volume stays. No mount ever deletes its backup of the removed cluster, so gc does. Its mount
// still has the references to that cluster's segments, and releases them itself.
type Reformatted struct {
	Name    string
	Cluster string    // the one that it belongs to now
	Until   time.Time // when its mount deletes the segments; zero if it has none

	indexes, packs []object
	tails          []catalog.Range
}

// findReformatted sets p.Reformatted.
func (p *Plan) findReformatted(ctx context.Context, s *survey) error {
	for _, v := range s.catalog.Volumes() {
		if v.Cluster == "" || v.Cluster == p.Cluster || v.Clone() {
			continue
		}

		// The keys follow from the ids, because an interrupted run leaves packs without an index.
		at := tail.Location{Dir: bucket.JoinKey(s.Prefix, v.Name), ID: tail.IDOf(v.Owner.Volume, p.Cluster)}
		own := &ownObjects{dir: at.Dir}
		for _, prefix := range []string{at.IndexKey(), at.PackPrefix()} {
			err := bucket.PagerOf(s.Store, prefix).Each(ctx, func(o objstore.Info) {
				if own.addTail(object{o.Key, o.Size, o.Modified}) {
					p.noteActivity(o.Modified)
				}
			})
			if err != nil {
				return err
			}
		}

		found := Reformatted{Name: v.Name, Cluster: v.Cluster, indexes: own.indexes, packs: own.packs, tails: v.FormerTails(p.Cluster)}
		if v.Replaced.ID == "" { // otherwise the replicas may be those of an earlier disk
			found.Until = v.KeepsUntil(p.Cluster)
		}
		if len(own.indexes)+len(own.packs) == 0 && found.Until.IsZero() {
			continue
		}
		if err := p.addReformatted(ctx, s, v, found); err != nil {
			return err
		}
	}
	return nil
}

// addReformatted also watches the volume's owner, because a restore could return it to the cluster.
func (p *Plan) addReformatted(ctx context.Context, s *survey, v *catalog.Volume, found Reformatted) error {
	owner, changed, err := readClaim(ctx, s.Store, bucket.JoinKey(s.Prefix, v.Name), v, false)
	if err != nil {
		return err
	}
	if changed {
		s.refuse(fmt.Errorf("%w: a mount has just claimed %s; run the command again", ErrInUse, v.Name))
	}

	owner.volume = v.Name
	p.guard.all = append(p.guard.all, owner)
	p.Reformatted = append(p.Reformatted, found)
	if p.State == Gone {
		p.State = Replaced
	}
	return nil
}

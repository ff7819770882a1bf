package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/recovery/attach/attachplan"
)

// replica names the directory of a partition on one broker.
type replica struct {
	dir  string
	node int32
}

// prepared is a directory that a mount has confirmed.
type prepared struct {
	attachplan.Confirmed
	logDir string
}

// confirmations has the confirmed directories of a plan. A replica has several if the plan was
// prepared separately on several mounts of one broker.
type confirmations struct {
	dirs     map[replica][]prepared
	outdated map[int32]bool // brokers that have confirmed another version of the plan file
}

// readConfirmations reads the confirmations of a plan from the volumes of the target cluster.
func readConfirmations(ctx context.Context, stores []Store, plan *attachplan.Plan) (confirmations, error) {
	all := confirmations{map[replica][]prepared{}, map[int32]bool{}}
	digest := plan.Digest()
	for _, s := range stores {
		volumes, err := catalog.Survey(ctx, catalog.Options{Store: s.Store, Prefix: s.Prefix})
		if err != nil {
			return all, fmt.Errorf("%s: %w", s.URL, err)
		}
		for _, v := range volumes {
			if v.Unmounted || v.Clone() {
				continue
			}
			switch c, err := attachplan.Read(ctx, s.Store, s.Prefix, v.Name, plan.ID); {
			case errors.Is(err, objstore.ErrNotFound):
			case err != nil:
				return all, fmt.Errorf("%s: %w", s.URL, err)
			case c.Cluster != plan.Target.Cluster:
			case c.Plan.Digest() != digest:
				all.outdated[c.Node] = true
			default:
				for _, one := range c.Partitions {
					key := replica{one.Name, c.Node}
					all.dirs[key] = append(all.dirs[key], prepared{one, c.LogDir})
				}
			}
		}
	}
	return all, nil
}

// of returns the directory of a replica. The topic must have passed [confirmations.check].
func (c confirmations) of(e attachplan.Entry, node int32) prepared {
	return c.dirs[replica{e.Dir(), node}][0]
}

// check returns an error unless each replica of a topic has exactly one directory, with the planned
// offsets. If the topic exists, retention may have removed the first segments of a directory.
func (c confirmations) check(t *attachplan.Topic, exists bool) error {
	var missing []string
	for _, p := range t.Partitions {
		for _, node := range p.Replicas {
			switch dirs := c.dirs[replica{t.Dir(p.Number), node}]; {
			case len(dirs) == 0 && c.outdated[node]:
				return fmt.Errorf("broker %d has prepared another version of the plan file; run `tierfs attach --plan FILE --discard` there, and prepare this version", node)
			case len(dirs) == 0:
				missing = append(missing, fmt.Sprint(node))
			case len(dirs) > 1:
				return fmt.Errorf("broker %d has %s in both %s and %s; discard the plan there, and name all mounts of the broker in one command",
					node, t.Dir(p.Number), dirs[0].logDir, dirs[1].logDir)
			case dirs[0].End != p.AttachedEnd() || (dirs[0].Start > p.Start && !exists):
				return fmt.Errorf("broker %d has prepared %s from offset %d to %d, but the plan has %d to %d",
					node, t.Dir(p.Number), dirs[0].Start, dirs[0].End, p.Start, p.AttachedEnd())
			}
		}
	}
	if missing != nil {
		return fmt.Errorf("the directories on broker %s are not confirmed; run `tierfs attach --plan FILE MOUNTPOINT` there, "+
			"or name the store of those mounts with --target-store", listSome(distinct(missing), ", "))
	}
	return nil
}

// earlierPlans returns the wanted plans that the mounts have confirmed, oldest first.
func earlierPlans(ctx context.Context, stores []Store, mounts []Mount, wanted func(*attachplan.Plan) bool) (plans []*attachplan.Plan, err error) {
	seen := map[string]bool{}
	for _, m := range mounts {
		i := slices.IndexFunc(stores, func(s Store) bool { return s.URL == m.Store })
		if i < 0 {
			return nil, fmt.Errorf("%s: its store %s is not among the target's stores", m.Path, m.Store)
		}
		s := stores[i]
		ids, err := attachplan.List(ctx, s.Store, s.Prefix, m.Volume)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.URL, err)
		}
		for _, id := range ids {
			if seen[id] {
				continue
			}
			c, err := attachplan.Read(ctx, s.Store, s.Prefix, m.Volume, id)
			if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, attachplan.ErrInvalid) ||
				errors.Is(err, attachplan.ErrNewer) {
				continue // the names of its topics are refused if they exist
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s.URL, err)
			}
			seen[id] = true
			if p := c.Plan; p.Target.Cluster == m.Cluster && wanted(p) {
				plans = append(plans, p)
			}
		}
	}
	slices.SortFunc(plans, func(a, b *attachplan.Plan) int { return a.Created.Compare(b.Created) })
	return plans, nil
}

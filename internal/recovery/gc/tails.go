package gc

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// addTail records a tail index or a pack. It returns false for any other object.
func (own *ownObjects) addTail(o object) bool {
	if at, ok := tail.ParseIndexKey(o.key); ok && at.Dir == own.dir {
		own.indexes = append(own.indexes, o)
		return true
	}
	at, _, ok := tail.ParsePackKey(o.key)
	if ok = ok && at.Dir == own.dir; ok {
		own.packs = append(own.packs, o)
	}
	return ok
}

// narrowTails reduces the tail indexes and packs to those of the earlier volumes. An interrupted
// run leaves packs without an index, which are recognized by their age.
func (e *earlier) narrowTails(v *removal) {
	own := v.own
	current := map[tail.Location]bool{}
	earlier := v.EarlierBackups()
	own.indexes = slices.DeleteFunc(own.indexes, func(o object) bool {
		at, _ := tail.ParseIndexKey(o.key)
		current[at] = !slices.Contains(earlier, at) &&
			(o.stored.After(e.last.Until) || at.ID == tail.IDOf(v.Owner.Volume, v.Cluster))
		return current[at]
	})
	own.packs = slices.DeleteFunc(own.packs, func(o object) bool {
		at, _, _ := tail.ParsePackKey(o.key)
		storedLater := !slices.Contains(earlier, at) && o.stored.After(e.last.Until)
		return current[at] || storedLater
	})
}

// planTails decides on the volumes' backups. They stay as a whole while they have the only copy of
// records of another volume's partition. Replicas do not upload the same tail, so the other volume's
// backup would be left with a gap.
func (p *Plan) planTails(ctx context.Context, s *survey) error {
	if !slices.ContainsFunc(s.volumes, func(v *removal) bool { return len(v.own.indexes) > 0 }) || s.refusal != nil {
		return nil
	}
	exclusive, err := s.catalog.ExclusiveTails(ctx, s.removed(), p.Earlier)
	for _, r := range exclusive {
		if r.Replica != nil {
			p.KeptTails = append(p.KeptTails, r)
		}
	}
	if len(p.KeptTails) > 0 {
		for _, v := range s.volumes {
			v.own.indexes, v.own.packs = nil, nil
		}
	}
	return err
}

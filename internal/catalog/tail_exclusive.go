package catalog

import (
	"context"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket/tail"
)

// TailRange is a range of offsets that the store has only in the backup of one volume.
type TailRange struct {
	Range
	// Replica is a remaining volume whose manifest lists the partition, or nil. Its own backup relies
	// on these records.
	Replica *Volume
}

// HasBackup reports whether the store has a readable tail index of the volume.
func (v *Volume) HasBackup() bool {
	return slices.ContainsFunc(v.backups, func(b *backup) bool { return !b.earlier })
}

// EarlierBackups returns the readable tail indexes that earlier volumes of the name have left.
func (v *Volume) EarlierBackups() (found []tail.Location) {
	for _, b := range v.backups {
		if b.earlier && b.view.Load().Volume != v.Owner.Volume {
			found = append(found, b.Location)
		}
	}
	return found
}

// ExclusiveTails returns the offsets that the logs have only in the packs below the names of some
// volumes. If earlier is set, it considers only [Volume.EarlierBackups], and the volumes remain.
func (c *Catalog) ExclusiveTails(ctx context.Context, volumes []*Volume, earlier bool) ([]TailRange, error) {
	var removed []*backup
	var queries []query
	for _, v := range volumes {
		backups := slices.DeleteFunc(slices.Clone(v.backups), func(b *backup) bool {
			return earlier && !slices.Contains(v.EarlierBackups(), b.Location)
		})
		removed = append(removed, backups...)
		queries = append(queries, v.tailQueries(backups)...)
	}
	var mu sync.Mutex
	var all []TailRange
	err := each(ctx, queries, func(ctx context.Context, q query) error {
		l, err := c.Log(ctx, q)
		if err != nil {
			return err
		}
		replica := c.listingReplica(q, func(other *Volume) bool { return earlier || !slices.Contains(volumes, other) })
		mu.Lock()
		defer mu.Unlock()
		for _, s := range l.onlyIn(removed) {
			all = append(all, TailRange{Range{Partition: q.name, TopicID: q.topicID, From: s.from, To: s.next - 1}, replica})
		}
		return nil
	})
	slices.SortFunc(all, func(a, b TailRange) int { return a.Compare(b.Range) })
	return slices.Compact(all), err
}

// tailQueries returns the queries for the logs of which some backups of the volume have pieces.
func (v *Volume) tailQueries(backups []*backup) (queries []query) {
	for _, b := range backups {
		view := b.view.Load()
		for _, p := range view.Partitions {
			q := query{name: p.Name, topicID: p.TopicID, cluster: view.Cluster, tails: true}
			if v.Clone() && !b.earlier {
				q.volume = v
			}
			if len(p.Pieces)+len(p.Replaced) > 0 {
				queries = append(queries, q)
			}
		}
	}
	return queries
}

// listingReplica returns a remaining volume whose own manifest lists the query's partition, or nil.
func (c *Catalog) listingReplica(q query, remains func(*Volume) bool) *Volume {
	lists := func(d *directory) bool { return d.current && d.listed && !d.stray && d.topicID == q.topicID }
	for _, v := range c.volumes {
		if q.volume == nil && !v.Clone() && remains(v) && slices.ContainsFunc(v.dirs[q.name], lists) {
			return v
		}
	}
	return nil
}

// onlyIn returns the offsets from the log start on that only the pieces of some backups have.
func (c *Chain) onlyIn(backups []*backup) (only []span) {
	var own, others []*part
	for _, p := range c.parts {
		if p.segment == nil && slices.Contains(backups, p.of.backup) {
			own = append(own, p)
		} else if p.segment != nil || !p.of.replaced {
			others = append(others, p)
		}
	}
	at := c.partsFrom
	for _, p := range own {
		for at = max(at, p.from); p.lost == "" && at < p.next; {
			if at = reach(others, at); at >= p.next {
				break
			}
			s := span{at, p.next}
			if i := slices.IndexFunc(others, func(o *part) bool { return o.from > at && o.lost == "" }); i >= 0 {
				s.next = min(s.next, others[i].from)
			}
			if n := len(only); n > 0 && only[n-1].next == s.from {
				only[n-1].next = s.next
			} else {
				only = append(only, s)
			}
			at = s.next
		}
	}
	return only
}

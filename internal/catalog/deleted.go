package catalog

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// removal summarizes a [bucket.FinalManifest]: a replica that the broker has removed, because the
// topic was deleted or because the replica has moved. It is immutable.
type removal struct {
	object           objstore.Info
	name             string // of the partition
	cluster, topicID string
	inc              marker.Incarnation
	at, until        time.Time // by the writer's clock
	moved, manual    bool
	entry            manifestEntry // for the removed replica itself
	// state has the start from Kafka's checkpoint. The manifest's own log start must not cut off other
	// replicas: it may be only the local one, or derived from the leader epochs.
	state *report
}

// addRemovals reads a volume's final manifests, and marks the directories as removed that its older
// manifests still list. An unusable final manifest concerns no existing partition, so it is not
// among the volume's findings.
func (c *Catalog) addRemovals(ctx context.Context, v *Volume, objects []objstore.Info) error {
	var mu sync.Mutex
	return each(ctx, objects, func(ctx context.Context, o objstore.Info) error {
		r, problem, err := c.readRemoval(ctx, o)
		mu.Lock()
		defer mu.Unlock()
		if problem != nil {
			v.removalFindings = append(v.removalFindings, *problem)
		}
		if r == nil || v.omit(r.name, r.topicID, r.inc) {
			return err
		}

		v.removals[r.name] = append(v.removals[r.name], r)
		for _, d := range v.dirs[r.name] {
			d.current = d.current && !r.ended(d)
		}
		slices.SortStableFunc(v.dirs[r.name], func(a, b *directory) int { return rank(a.current, b.current) })
		return nil
	})
}

// readRemoval is [readManifest] for the summary of a final manifest.
func (c *Catalog) readRemoval(ctx context.Context, o objstore.Info) (*removal, *Finding, error) {
	if r := c.opt.Removals.get(o); r != nil {
		return r, nil, nil
	}
	m, problem, err := readManifest[bucket.FinalManifest](ctx, c.opt.Store, o)
	if m == nil {
		return nil, problem, err
	}

	name, _, _ := partitionName(m.Manifest.Path)
	r := &removal{
		object: o, name: name, cluster: m.Cluster, topicID: topicIn(m.Manifest.Files),
		at: stamp{m.Removed, o.Modified}.date(), until: m.Until, moved: m.Moved, manual: m.Manual,
	}
	if name != m.Manifest.Path || name == "" || r.topicID == "" {
		return nil, new(PartitionFinding(BadObject, "", "%s cannot be used: it describes no Kafka partition", o.Key)), nil
	}

	r.inc, _ = marker.ParseIncarnation(m.Manifest.Incarnation) // zero if nothing was uploaded
	r.state = &report{at: stamp{m.Removed, o.Modified}, epochs: epochsIn(m.Manifest.Files)}
	if m.Checkpointed != nil {
		r.state.start = *m.Checkpointed
	}
	own := &report{at: r.state.at, start: m.LogStart, epochs: r.state.epochs}
	r.entry = manifestEntry{listed: true, state: own, logStart: m.LogStart, checkpointed: m.Checkpointed, watermark: m.Watermark}
	c.opt.Removals.put(r)
	return r, nil, nil
}

// directory returns the replica as it was at the removal.
func (r *removal) directory() *directory {
	return &directory{inc: r.inc, topicID: r.topicID, at: r.state.at, removal: r, manifestEntry: r.entry}
}

// ended reports whether the removal ended a directory of its volume.
func (r *removal) ended(d *directory) bool {
	// The store's times must not overrule this. If its clock is behind, they replace the writer's, and
	// a final manifest is stored again long after its removal.
	isSuccessor := d.inc != r.inc && d.at.written.After(r.state.at.written)

	switch {
	case d.topicID != r.topicID || isSuccessor:
		return false
	case d.at.date().Before(r.at):
		return true
	case d.inc.IsZero() && d.indexed.After(r.at): // only the index shows that it was created again
		return false
	case d.at.date().Equal(r.at):
		return true
	}
	return d.inc == r.inc && d.at.date().Sub(r.at) <= bucket.ManifestLag
}

// hasRemoved reports whether a directory that only an upload shows is one that the broker has removed.
// The store's clock cannot order an upload and a manifest of the same second.
func (v *Volume) hasRemoved(name string, d *directory) bool {
	dirs := v.dirs[name]
	otherTopic := len(dirs) > 0 && dirs[0].current && cmp.Or(dirs[0].topicID, d.topicID) != d.topicID
	return slices.ContainsFunc(v.removals[name], func(r *removal) bool {
		recreated := otherTopic && dirs[0].at.compare(stamp{r.at, r.object.Modified}) >= 0
		sameDirectory := !d.inc.IsZero() && d.inc == r.inc
		return r.topicID == d.topicID && (recreated || sameDirectory)
	})
}

// keeps reports whether the removal stands for a deleted topic that can still be attached, as far as
// its volume knows.
func (c *Catalog) keeps(r *removal) bool { return !r.moved && c.opt.Now.Before(r.until) }

// findRemovals collects the last state of the replicas that brokers have removed. It counts for every
// query, because it may be the store's only evidence of an election or of a DeleteRecords call.
func (set *replicaSet) findRemovals() {
	for _, v := range set.c.volumes {
		if v != set.q.volume && (!set.mayUse(v) || set.clones[v]) {
			continue
		}
		for _, r := range v.removals[set.q.name] {
			if r.topicID != set.topicID || !r.inCluster(set.q.cluster) {
				continue
			}
			set.removedManually = set.removedManually || r.manual
			if r.manual && set.c.keeps(r) {
				set.startsAtRemoval = append(set.startsAtRemoval, r.entry.logStart)
			}
			set.removed = append(set.removed, set.statesOf(v, r)...)
		}
	}
}

// statesOf returns the last state of a removed replica, and that of a directory which counts as
// removed although its manifest is newer. The broker may have created that directory again, and then
// only this manifest may show an election.
func (set *replicaSet) statesOf(v *Volume, r *removal) []*report {
	states := []*report{r.state}
	for _, d := range v.dirs[set.q.name] {
		inLaterManifest := d.state != nil && d.removal == nil && !d.at.date().Before(r.at)
		if inLaterManifest && r.ended(d) {
			state := *d.state
			state.start = max(set.brokersStart(v, state.start, state.epochs), d.logStart)
			states = append(states, &state)
		}
	}
	return states
}

// inCluster reports whether the replica may have been in a cluster. An empty id stands for any.
func (r *removal) inCluster(id string) bool { return id == "" || r.cluster == "" || r.cluster == id }

// addRemovedReplicas adds the replicas that brokers have removed, for a query that names a topic id
// and is on behalf of no volume. The log start offset of a replica that has only moved is outdated,
// but the highest one of all replicas counts. A restore gets those that an operator has removed.
func (set *replicaSet) addRemovedReplicas(ctx context.Context) error {
	named := set.q.volume == nil && set.q.topicID != ""
	restores := set.own != nil && set.q.group == ""
	var removed []*replica
	for _, v := range set.c.volumes {
		for _, r := range v.removals[set.q.name] {
			wanted := named || (restores && r.manual && v != set.q.volume && set.mayUse(v))
			sameTopic := r.topicID == set.topicID && r.inCluster(set.q.cluster)
			if wanted && sameTopic && !v.Clone() && v != set.q.except && set.q.unusable[r.object.Key] == "" {
				removed = append(removed, &replica{volume: v, topic: r.topicID, directory: r.directory()})
			}
		}
	}
	kept := func(r *replica) bool { return set.c.keeps(r.removal) }
	if len(set.replicas) == 0 && len(removed) > 0 && !slices.ContainsFunc(removed, kept) {
		set.add(UnknownStart, 0, Unbounded, "the replicas in the store have moved away, or their backup.keep_deleted is over: records may have been deleted since")
	}
	if err := each(ctx, removed, set.c.readRemovedReplica); err != nil {
		return err
	}
	for _, r := range removed {
		if r.problem != nil {
			set.add(r.problem.Kind, 0, Unbounded, "%s", r.problem.Text)
		}
		if r.manifest != nil {
			set.replicas = append(set.replicas, r)
		}
	}
	return nil
}

func (c *Catalog) readRemovedReplica(ctx context.Context, r *replica) error {
	final, problem, err := readManifest[bucket.FinalManifest](ctx, c.opt.Store, r.removal.object)
	r.problem = problem
	if final == nil {
		return err
	}
	r.manifest = &final.Manifest
	r.reports = []*report{r.removal.entry.state}
	return nil
}

// serves reports whether the broker uses the directory as a replica.
func (d *directory) serves() bool { return !d.stray && !d.earlier && d.removal == nil }

// deletedPartitions returns the topic ids of the deleted topics by the names of their partitions. A
// partition must have a final manifest, and the saved cluster state must confirm the deletion. Final
// manifests alone can also mean that the replicas have moved to volumes that do not list them yet,
// and a restore must not leave out records on a guess. It makes no request without final manifests.
func (c *Catalog) deletedPartitions(ctx context.Context, cluster string) (map[string][]string, error) {
	if !slices.ContainsFunc(c.volumes, func(v *Volume) bool { return len(v.removals) > 0 }) {
		return nil, nil
	}
	state, _, err := c.ClusterState(ctx, cluster) // an unusable state confirms nothing
	if err != nil {
		return nil, err
	}
	deleted := map[string][]string{}
	for _, v := range c.volumes {
		for name, removals := range v.removals {
			for _, r := range removals {
				if saved := state.Topic(r.topicID); saved != nil && !saved.Deleted.IsZero() && !v.Clone() {
					deleted[name] = append(deleted[name], r.topicID)
				}
			}
		}
	}
	return deleted, nil
}

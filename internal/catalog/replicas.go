package catalog

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// replicaSet has the replicas from which a query builds its log.
type replicaSet struct {
	request
	topicID  string // empty if no manifest says it
	replicas []*replica
	own      *replica // of the query's volume; it may be nil
	tails    []*tailReplica
	running  []*Volume        // see [Log.Running]
	clones   map[*Volume]bool // volumes that this partition's manifests reveal as clones

	removed         []*report // from the final manifests
	removedManually bool      // an operator has removed a replica, or some of its files
	startsAtRemoval []uint64  // the log start offsets of such replicas
}

// selectReplicas is the first stage of a query for a Kafka partition.
func selectReplicas(ctx context.Context, req request) (*replicaSet, error) {
	set := &replicaSet{request: req, clones: map[*Volume]bool{}}
	if err := set.findReplicas(ctx); err != nil {
		return nil, err
	}
	set.findTails()
	set.findRemovals()

	for _, r := range set.replicas {
		if r.volume.Running && r.volume != set.q.volume && r.serves() {
			set.running = append(set.running, r.volume)
		}
	}
	return set, nil
}

// replica is one volume's directory of the partition.
type replica struct {
	volume *Volume
	*directory
	topic    string           // its topic id; empty if unknown
	manifest *bucket.Manifest // nil if it has no usable one
	reports  []*report
	indexed  *report  // from its tail index; nil if that does not have the partition
	problem  *Finding // why its manifest is unusable
}

// report is what one manifest says about a replica's log.
type report struct {
	at        stamp
	start     uint64       // base offset of the first segment
	startSeen time.Time    // see [bucket.LogState.StartSeen]
	epochs    kafka.Epochs // empty if unknown
	compacted bool
	atRemoval bool // the epochs were read while Kafka removed a segment, when their file may lag
}

// since returns the earliest time at which the log is known to have had its start, or zero.
func (r *report) since() time.Time {
	return stamp{cmp.Or(r.startSeen, r.at.written), r.at.stored}.date()
}

// findReplicas reads the manifests of the volumes that have the partition, and decides its topic id.
func (set *replicaSet) findReplicas(ctx context.Context) error {
	var all []*replica
	for _, v := range set.c.volumes {
		i := slices.IndexFunc(v.Findings, func(f Finding) bool { return f.Kind == Unsupported })
		if i >= 0 && v != set.q.volume && set.mayUse(v) {
			set.add(Unsupported, 0, Unbounded, "volume %s may be a replica, and %s", v.Name, v.Findings[i].Text)
		}
		for _, d := range v.dirs[set.q.name] {
			isReplica := d.current && set.mayUse(v)
			if v == set.q.volume || isReplica {
				all = append(all, &replica{volume: v, directory: d, topic: d.topicID})
			}
		}
	}
	if !slices.ContainsFunc(all, func(r *replica) bool { return r.topic == set.q.topicID }) {
		all = append(all, set.predecessorReplicas()...)
	}
	if err := each(ctx, all, set.c.readReplica); err != nil {
		return err
	}
	set.own = set.ownReplica(all)
	// A removed replica looks like a clone, because its volume has deleted the partition's manifest.
	if set.own != nil && set.own.removal == nil && isLegacyClone(set.own.volume, set.own.manifest) {
		set.q.alone = true
	}
	all = slices.DeleteFunc(all, func(r *replica) bool {
		if r.volume != set.q.volume && (set.q.alone || isLegacyClone(r.volume, r.manifest)) {
			set.clones[r.volume] = true
			return true
		}
		return r.volume == set.q.volume && r != set.own
	})
	if err := set.decideTopic(ctx, all); err != nil {
		return err
	}
	for _, r := range all {
		if r != set.own && (r.topic != set.topicID || r.topic == "") {
			continue
		}
		set.replicas = append(set.replicas, r)
		if r.problem != nil {
			set.add(r.problem.Kind, 0, Unbounded, "%s", r.problem.Text)
		}
	}
	return set.addRemovedReplicas(ctx)
}

// highestWatermark returns the highest high watermark that a replica has recorded, on any lineage.
func (set *replicaSet) highestWatermark() (watermark uint64) {
	for _, r := range set.replicas {
		watermark = max(watermark, r.watermark)
	}
	for _, t := range set.tails {
		watermark = max(watermark, t.Watermark)
	}
	return watermark
}

// mayUse reports whether another volume can be a source for the query.
func (set *replicaSet) mayUse(v *Volume) bool {
	cluster := set.q.cluster
	return !set.q.alone && !v.Clone() && v != set.q.except && (cluster == "" || v.Cluster == "" || v.Cluster == cluster)
}

func (c *Catalog) readReplica(ctx context.Context, r *replica) (err error) {
	if r.removal != nil {
		return c.readRemovedReplica(ctx, r)
	}
	if r.state != nil {
		r.reports = append(r.reports, r.state)
	}
	info := r.volume.manifests[r.inc]
	r.manifest, r.problem, err = readManifest[bucket.Manifest](ctx, c.opt.Store, info)
	if r.manifest == nil {
		return err
	}
	r.topic = cmp.Or(r.topic, topicIn(r.manifest.Files))
	at := stamp{r.manifest.Written, info.Modified}
	r.reports = append(r.reports, &report{at: at, start: firstBaseOffset(r.manifest), epochs: epochsIn(r.manifest.Files)})
	return nil
}

// firstBaseOffset returns the base offset of the first segment of the log that a manifest describes.
func firstBaseOffset(m *bucket.Manifest) uint64 {
	begin := m.Next // if the first segment is not uploaded
	if len(m.Records) > 0 {
		begin = min(begin, m.Records[0].Start)
	}
	if len(m.Empty) > 0 {
		begin = min(begin, m.Empty[0])
	}
	return begin
}

// isLegacyClone recognizes a clone whose owner object is in the old format, and so does not mark it
// as a clone. Its manifest names segments under an incarnation that never was one of its
// directories.
func isLegacyClone(v *Volume, m *bucket.Manifest) bool {
	return m != nil && slices.ContainsFunc(m.Records, func(rec marker.Marker) bool {
		if _, own := v.manifests[rec.Incarnation]; own || m.Registry[rec.Incarnation.String()].Shift != 0 {
			return false
		}
		if rec.Shared() {
			return true
		}
		// Private objects under the volume's own name are those from before its prefix was changed.
		reg := m.Registry[rec.Incarnation.String()]
		return reg.Apart && path.Base(volumeDirOf(reg)) != path.Base(v.dir)
	})
}

// mayBeLegacyClone reports whether a volume without the partition is running as the same node as a
// replica. Such a clone may not have written the manifest that would reveal it.
func (set *replicaSet) mayBeLegacyClone(v *Volume) bool {
	sameNode := func(r *replica) bool { return r.volume.Running && v.sameNode(r.volume) }
	return v.Running && len(v.dirs[set.q.name]) == 0 && slices.ContainsFunc(set.replicas, sameNode)
}

// ownReplica picks among the directories that the query's volume had under the partition's name:
// the one with the wanted topic id, or else the newest.
func (set *replicaSet) ownReplica(all []*replica) (newest *replica) {
	for _, r := range all {
		switch {
		case r.volume != set.q.volume:
		case set.q.topicID != "" && r.topic == set.q.topicID:
			return r
		case newest == nil:
			newest = r
		}
	}
	return newest
}

// decideTopic sets the log's topic id: the caller's, the own volume's, or the one on which the
// running replicas, and those with a later manifest, agree.
func (set *replicaSet) decideTopic(ctx context.Context, all []*replica) error {
	set.topicID = set.q.topicID
	if set.own != nil {
		return set.decideOwnTopic(ctx, all)
	}
	var first *replica
	running := slices.DeleteFunc(slices.Clone(all), func(r *replica) bool { return !r.volume.Running || r.stray })
	// A volume that has crashed counts as running for a while, and may have missed a recreation.
	outdated := func(r *replica) bool {
		if r.stray {
			return len(running) > 0
		}
		seenSince := func(other *replica) bool { return !r.at.stored.After(other.volume.Seen) }
		return !r.volume.Running && slices.ContainsFunc(running, seenSince)
	}
	for _, r := range all {
		switch {
		case set.q.topicID != "" || r.topic == "" || outdated(r):
		case first == nil:
			first = r
			set.topicID = r.topic
		case r.topic != first.topic:
			set.add(WrongTopic, 0, Unbounded, "the topic was deleted and recreated: volume %s has the id %s, and volume %s has %s. "+
				"Choose one with --topic-id %s=ID; `kafka-topics.sh --bootstrap-server HOST:PORT --describe` prints the current id", first.volume.Name, first.topic, r.volume.Name, r.topic, TopicOf(set.q.name))
			return nil
		}
	}
	return nil
}

func (set *replicaSet) decideOwnTopic(ctx context.Context, all []*replica) error {
	own := set.own
	l := own.volume.privateByIncarnation[own.inc]
	if own.topic == "" && own.manifest == nil && l != nil && l.newest != nil {
		var err error
		own.topic, err = set.c.topicOf(ctx, new(*l.newest)) // parallel queries share the original
		if err != nil {
			return err
		}
	}
	set.topicID = cmp.Or(own.topic, set.q.topicID)
	if set.q.topicID != "" && set.topicID != set.q.topicID {
		if slices.ContainsFunc(all, func(r *replica) bool { return r.topic == set.q.topicID }) {
			set.topicID = set.q.topicID
			set.own = nil // the topic was recreated while the volume was down
			set.keepsObjects = true
			return nil
		}
		set.add(WrongTopic, 0, Unbounded, "--topic-id says %s, but the store has the partition only with the id %s. The records of "+
			"one topic cannot be restored as another; omit --topic-id to restore them with their own id", set.q.topicID, own.topic)
	}
	if own.stray {
		set.add(Stray, 0, Unbounded, "the broker had set the partition aside as a stray, because its cluster did not know the topic id %s. It will do so again unless the cluster's metadata has that id", own.topic)
	}
	for _, d := range own.volume.dirs[set.q.name] {
		if d != own.directory && d.current {
			set.keepsObjects = true
			set.add(LeftOut, 0, Unbounded, "a second directory of the partition (a stray, or another topic of that name) is not restored, and its objects stay in the store; --topic-id with its id selects it")
		}
	}
	i := slices.IndexFunc(all, func(r *replica) bool {
		return r.volume.Running && !r.stray && r.topic != "" && r.topic != set.topicID
	})
	if i >= 0 && set.q.topicID == "" && set.topicID != "" {
		set.add(Stray, 0, Unbounded, "this volume had the topic id %s, and the running volume %s has %s. If the topic was recreated, the broker will set the restored partition aside as a stray; --topic-id selects the id",
			set.topicID, all[i].volume.Name, all[i].topic)
	}
	return nil
}

// TopicOf returns the topic of a partition's name.
func TopicOf(partition string) string {
	return partition[:max(0, strings.LastIndexByte(partition, '-'))]
}

// NumberOf returns the number in a partition's name, which the layout must have accepted.
func NumberOf(partition string) int32 {
	number, _ := strconv.ParseInt(partition[strings.LastIndexByte(partition, '-')+1:], 10, 32)
	return int32(number)
}

// rebased returns a registration with its keys under the prefixes that the caller named.
func (c *Catalog) rebased(reg bucket.Registration) bucket.Registration {
	before := reg.Prefix
	if parts := strings.Split(reg.Prefix, "/"); reg.Prefix != "" {
		// The key ends with the volume's name, the directory's path and the incarnation.
		tail := min(len(parts), 2+len(strings.Split(reg.Path, "/")))
		reg.Prefix = bucket.JoinKey(c.opt.Prefix, strings.Join(parts[len(parts)-tail:], "/"))
	}
	if reg.Shift != 0 && reg.Prefix == before { // not a copy of the bucket; the source may be under any prefix
		return reg
	}
	if group := bucket.SharedDirOf(reg.Shared); group != "" {
		reg.Shared = bucket.GroupDir(c.opt.SharePrefix, path.Base(group)) + strings.TrimPrefix(reg.Shared, group)
	}
	return reg
}

func (r *replica) markers() bucket.Markers {
	if r.manifest == nil {
		return nil
	}
	return r.manifest.Records
}

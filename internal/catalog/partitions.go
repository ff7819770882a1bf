package catalog

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// Partitions returns the sorted names of the partitions that a volume had: those in its newest
// manifest, those whose uploads are newer than that, and those that an operator has removed. The
// findings name what is left out.
//
// It lists all of the volume's objects and all shared ones. No other method may run meanwhile.
func (c *Catalog) Partitions(ctx context.Context, v *Volume) (names []string, findings []Finding, err error) {
	deleted, err := c.deletedPartitions(ctx, v.Cluster)
	if err != nil {
		return nil, nil, err
	}
	v.addRemovedManually()
	if findings, err = c.findPrivate(ctx, v); err != nil {
		return nil, nil, err
	}
	shared, err := c.findShared(ctx, v)
	if err != nil {
		return nil, nil, err
	}
	all := slices.Concat(slices.Collect(maps.Keys(v.dirs)), slices.Collect(maps.Keys(v.privateDirs)))
	slices.Sort(all)
	for _, name := range slices.Compact(all) {
		dirs := v.dirs[name]
		if len(dirs) == 0 || !dirs[0].current {
			findings = append(findings, PartitionFinding(LeftOut, name, "not restored: the broker had removed the partition by the time of its last manifest"))
		} else if !v.Clone() && slices.Contains(deleted[name], dirs[0].topicID) {
			findings = append(findings, PartitionFinding(LeftOut, name, "not restored: the topic was deleted; `tierfs topics --from STORE` shows whether it can still be attached"))
		} else if other := c.movedTo(v, name); other != nil {
			findings = append(findings, PartitionFinding(Moved, name, "not restored: the partition is in another log directory of this broker, volume %s", other.Name))
		} else {
			names = append(names, name)
		}
	}
	for _, path := range v.fenced {
		findings = append(findings, PartitionFinding(Stray, path, "not restored: the server had fenced these segments. Their objects stay in the store"))
	}
	return names, slices.Concat(v.Findings, findings, shared), nil
}

// Names returns the sorted names of the partitions that running volumes have, clones aside.
func (c *Catalog) Names() []string {
	names := map[string]bool{}
	for _, v := range c.volumes {
		for name := range v.dirs {
			if v.Running && !v.Clone() && v.Has(name) {
				names[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// movedTo returns the other log directory of the same broker that has a better claim to a
// partition, or nil. Kafka does not start with a partition in two of them.
func (c *Catalog) movedTo(v *Volume, name string) *Volume {
	own := v.dirs[name][0]
	for _, other := range c.volumes {
		// A volume that wrote manifests long after this one ended, and has ended too, only replaced it.
		together := other.Running || other.manifestStamp.stored.Sub(v.Seen) <= bucket.HeartbeatTimeout
		otherLogDir := v.sameNode(other) && !v.sameLogDir(other)
		if v.Clone() || other.Clone() || !otherLogDir || !together || len(other.dirs[name]) == 0 {
			continue
		}
		d := other.dirs[name][0]
		order := cmp.Or(rank(!d.future, !own.future), own.at.compare(d.at), cmp.Compare(other.Name, v.Name))
		if d.current && !d.stray && order < 0 {
			return other
		}
	}
	return nil
}

func (v *Volume) sameNode(other *Volume) bool {
	return v != other && v.Node != "" && v.Node == other.Node && v.Cluster == other.Cluster
}

// sameLogDir reports whether one volume is known to be a copy of the other's disk. Kafka has written
// directory ids only since 3.7.
func (v *Volume) sameLogDir(other *Volume) bool { return v.logDir != "" && v.logDir == other.logDir }

// findPrivate lists the volume's private uploads, and records the directories that are known only
// from those uploads.
func (c *Catalog) findPrivate(ctx context.Context, v *Volume) (findings []Finding, err error) {
	privateDirs, err := listPrivate(ctx, bucket.PagerBelow(c.opt.Store, v.dir), v.dir)
	if err != nil {
		return nil, err
	}
	names := map[marker.Incarnation]string{}
	for name, dirs := range v.dirs {
		for _, d := range dirs {
			names[d.inc] = name
		}
	}
	v.privateByIncarnation = map[marker.Incarnation]*privateDir{}
	for _, l := range privateDirs {
		v.privateByIncarnation[l.inc] = l
	}
	privateDirs = slices.DeleteFunc(privateDirs, func(l *privateDir) bool { return l.newest == nil })
	slices.SortFunc(privateDirs, func(a, b *privateDir) int {
		return cmp.Or(a.newest.stored.Compare(b.newest.stored), compareIncarnations(a.inc, b.inc))
	})
	err = each(ctx, privateDirs, func(ctx context.Context, l *privateDir) (err error) {
		if names[l.inc] == "" { // in parallel, for the loop below
			_, err = c.topicOf(ctx, l.newest)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	v.privateDirs = map[string][]*privateDir{}
	for _, l := range privateDirs {
		name, known := names[l.inc]
		if !known {
			dir, err := c.fullPath(ctx, l.path, l.newest.stem)
			if err != nil {
				return nil, err
			}
			name, _, _ = partitionName(dir)
		}
		if name == "" {
			if v.later(l.newest.stored, v.manifestStamp) || v.Files[bucket.MetaFile] == nil {
				findings = append(findings, PartitionFinding(Unsupported, l.path, "not restored: the directory is not a Kafka or Iggy partition, or its name is truncated in the keys and it has no manifest"))
			}
			continue
		}
		v.privateDirs[name] = append(v.privateDirs[name], l)
		if !known && l.newest.copiedWith == 0 && v.later(l.newest.stored, v.lastTopicEvidence(name)) {
			if err := c.addUploaded(ctx, v, name, l.newest); err != nil {
				return nil, err
			}
		}
	}
	return findings, nil
}

// lastTopicEvidence returns when the volume last said which topic a partition is of, or that it has none.
func (v *Volume) lastTopicEvidence(name string) stamp {
	if dirs := v.dirs[name]; len(dirs) > 0 && dirs[0].current {
		return dirs[0].at
	}
	return v.manifestStamp
}

// findShared records the directories that are known only from the volume's newest references.
func (c *Catalog) findShared(ctx context.Context, v *Volume) (findings []Finding, err error) {
	removed, err := c.removedReferences(ctx, v)
	if err != nil {
		return nil, err
	}
	visit := func(dir string, uploads []*upload) error {
		name, _, _ := partitionName(dir)
		if name == "" && !strings.HasSuffix(dir, unknownSuffix) {
			return nil
		}
		u, err := c.newestReferenced(ctx, v, uploads, v.lastTopicEvidence(name), removed)
		if u == nil {
			return err
		}
		if name != "" {
			return c.addUploaded(ctx, v, name, u)
		}
		topic, err := c.topicOf(ctx, u)
		kind := Unsupported
		if v.hasTopic(topic) { // the logs of its partitions report what they may lack
			kind = LeftOut
		}
		finding := PartitionFinding(kind, dir, "not restored: %s%s: %s", u.stem, bucket.LogSuffix, whyUnattributed)
		findings = append(findings, finding)
		return err
	}
	for _, group := range c.groupsOf(v.Cluster) {
		if err := c.eachSharedDirectory(ctx, bucket.GroupDir(c.opt.SharePrefix, group)+"/", visit); err != nil {
			return nil, err
		}
	}
	return findings, nil
}

// hasTopic reports whether the volume has a partition of the topic with this id.
func (v *Volume) hasTopic(id string) bool {
	for _, dirs := range v.dirs {
		if id != "" && dirs[0].current && dirs[0].topicID == id {
			return true
		}
	}
	return false
}

// sharedPath returns the directory that the keys of a shared partition name.
func sharedPath(root string) string {
	if at := strings.TrimPrefix(root, bucket.SharedDirOf(root)+"/"); LayoutOf(at) == layout.Iggy {
		return at
	}
	return path.Base(root)
}

// groupsOf returns the groups in which a cluster may have shared objects that no manifest names.
func (c *Catalog) groupsOf(cluster string) []string {
	if group := bucket.GroupOf(cluster); slices.Contains(c.groups, group) {
		return []string{group}
	}
	return c.groups
}

// newestReferenced returns the upload with the volume's newest reference since a manifest, or nil.
// It ignores the references in removed.
func (c *Catalog) newestReferenced(ctx context.Context, v *Volume, uploads []*upload, since stamp, removed map[marker.RefID]bool) (*upload, error) {
	type reference struct {
		*upload
		ref *ref
	}
	var recent []reference
	for _, u := range uploads {
		for i, r := range u.refs {
			ended := !v.Heartbeat.IsZero() && !since.stored.IsZero() && r.stored.Sub(v.Seen) > bucket.HeartbeatTimeout
			if u.size > 0 && v.later(r.stored, since) && !ended && !removed[r.id] {
				recent = append(recent, reference{u, &u.refs[i]})
			}
		}
	}
	slices.SortStableFunc(recent, func(a, b reference) int { return b.ref.stored.Compare(a.ref.stored) })
	for batch := range slices.Chunk(recent, parallel) {
		identify := func(ctx context.Context, h reference) error { return c.identify(ctx, h.upload, h.ref) }
		if err := each(ctx, batch, identify); err != nil {
			return nil, err
		}
		i := slices.IndexFunc(batch, func(h reference) bool { return h.ref.volume == v && h.ref.shift == 0 })
		if i >= 0 {
			found := *batch[i].upload
			found.stored = batch[i].ref.stored
			return &found, nil
		}
	}
	return nil, nil
}

// addUploaded records the directory of an upload that is newer than the volume's manifests, unless
// they describe the same topic already.
func (c *Catalog) addUploaded(ctx context.Context, v *Volume, name string, u *upload) error {
	topic, err := c.topicOf(ctx, u)
	if err != nil {
		return err
	}
	d := &directory{topicID: topic, at: stamp{stored: u.stored}, current: true, shared: u.root}
	if u.private != nil {
		d.inc = u.private.inc
	}
	if v.hasRemoved(name, d) {
		return nil
	}
	if dirs := v.dirs[name]; len(dirs) > 0 && dirs[0].current {
		known := dirs[0]
		if known.topicID == "" {
			m, _, err := readManifest[bucket.Manifest](ctx, c.opt.Store, v.manifests[known.inc])
			if err != nil {
				return err
			}
			if m != nil {
				known.topicID = topicIn(m.Files)
			}
		}
		sameTopic := d.topicID == known.topicID && (d.topicID != "" || d.inc.IsZero())
		assumedSame := d.topicID == "" && known.state != nil
		if sameTopic || assumedSame {
			known.shared = cmp.Or(known.shared, d.shared)
			if known.inc.IsZero() {
				known.inc = d.inc
			}
			return nil
		}
		if d.topicID != "" && known.topicID != "" && v.winsTie(known.at, u) {
			return nil
		}
	}
	if u.private == nil || !v.removedDuringUpload(u.private) {
		v.add(name, d)
	}
	return nil
}

// removedDuringUpload reports whether all uploads of a directory that the volume's manifest lacks had
// begun before that manifest. The PUT of a segment can outlast its directory.
func (v *Volume) removedDuringUpload(l *privateDir) bool {
	listsAllDirectories := v.checkpointOnly == nil // the old format has only those with uploads
	return listsAllDirectories && l.lastBegan.Before(v.manifestStamp.stored)
}

// winsTie reports whether a manifest is newer than an upload of another topic that has the same time
// by the store's clock. A mount writes its last manifests after all uploads, and a topic that was
// created after a manifest is unlikely to have only older records.
func (v *Volume) winsTie(manifest stamp, u *upload) bool {
	last := v.Unmounted && !manifest.stored.Before(v.Heartbeat)
	older := !u.newest.IsZero() && u.newest.Before(manifest.written.Truncate(time.Millisecond))
	return u.stored.Equal(manifest.stored) && (last || older)
}

// Registration returns the registry entry of an incarnation that a marker on the volume's disk
// names; dir is the marker's directory. ok is false if the store has nothing of the incarnation.
// foreign is that marker if the incarnation is not the directory's own, and so may have a shift.
// [Catalog.Partitions] must have run.
func (c *Catalog) Registration(ctx context.Context, v *Volume, inc marker.Incarnation, dir string, foreign *marker.Marker) (reg bucket.Registration, ok bool, err error) {
	name, _, _ := partitionName(dir)
	for _, d := range v.dirs[name] {
		reg.Shared = cmp.Or(reg.Shared, d.shared)
	}
	var sources []string // the prefixes of the shared objects of attached segments
	for _, d := range append([]*directory{{inc: inc}}, v.dirs[name]...) {
		r := &replica{volume: v, directory: d}
		if err := c.readReplica(ctx, r); err != nil {
			return reg, false, err
		}
		if r.manifest == nil {
			continue
		}
		for id, named := range r.manifest.Registry {
			if !v.Clone() {
				named = c.rebased(named)
			}
			if id == inc.String() {
				return named, true, nil
			}
			if named.Shift == 0 {
				reg.Shared = cmp.Or(reg.Shared, named.Shared)
			} else if named.Shared != "" && !slices.Contains(sources, named.Shared) {
				sources = append(sources, named.Shared)
			}
		}
	}
	reg.Path = dir
	reg.Layout = LayoutOf(dir)
	reg.Prefix = bucket.PartitionKey("", v.dir, dir, inc)

	// A restore gives attached segments a new incarnation, which only the next mount's manifest has.
	if foreign != nil && foreign.Shared() {
		for _, source := range sources {
			attached := reg
			attached.Shared = source
			if found, ok, err := c.withShift(ctx, attached, *foreign); ok || err != nil {
				return found, ok, err
			}
		}
	}

	if l := v.privateByIncarnation[inc]; l != nil {
		reg.Path = l.path
		reg.Prefix = l.prefix
		ok = true
	}
	if ok = ok || reg.Shared != ""; ok && foreign != nil {
		return c.withShift(ctx, reg, *foreign)
	}
	return reg, ok, nil
}

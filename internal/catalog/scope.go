package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// A Scope selects Kafka partitions by name. The zero value selects all.
type Scope struct {
	match       func(partition string) bool
	tags        map[bucket.Tag]bool // of all that it selects; nil if the names are unknown
	topics      []string            // the exact names that a user has given
	keepsOthers bool
}

// OfPartitions returns the scope of the named partitions.
func OfPartitions(names ...string) Scope {
	set := make(map[string]bool, len(names))
	tags := make(map[bucket.Tag]bool, len(names))
	for _, name := range names {
		set[name] = true
		tags[bucket.PartitionTag(name)] = true
	}
	return Scope{match: func(partition string) bool { return set[partition] }, tags: tags}
}

// OfTopics returns the scope of the topics that a filter selects.
func OfTopics(filter config.TopicFilter) Scope {
	if len(filter) == 0 {
		return Scope{}
	}
	s := Scope{match: func(partition string) bool { return filter.Match(TopicOf(partition)) }}
	if filter.HasWildcard() {
		return s
	}

	s.topics = filter
	s.tags = map[bucket.Tag]bool{}
	for _, topic := range filter {
		s.tags[bucket.TopicTag(topic)] = true
	}
	return s
}

// KeepingOthers returns a scope that saves only requests, and no memory. [Catalog.Topics] then also
// has the other existing topics, but may not know which of the others are deleted.
func (s Scope) KeepingOthers() Scope {
	s.keepsOthers = true
	return s
}

var errOutOfScope = errors.New("the catalog was opened without this partition")

// Selects reports whether a catalog with the scope has the log of a partition. It has all of Iggy's,
// and all whose names are truncated in keys, because their manifests tell the uploads in a common
// folder apart.
func (s Scope) Selects(name string) bool {
	return s.match == nil || s.match(name) || bucket.Truncated(name) || LayoutOf(name) == layout.Iggy
}

func (s Scope) keepsAll() bool { return s.match == nil || s.keepsOthers }

// has reports whether a catalog keeps a partition in memory. That includes those that show that a
// cluster uses Kafka's remote storage.
func (s Scope) has(name string) bool {
	return s.keepsAll() || s.Selects(name) || TopicOf(name) == RemoteLogMetadata
}

// scopedManifestBytes is the stored size of the volume manifests that a catalog with a scope reads at a
// time. A manifest grows with the leader epochs, and takes about ten times that size meanwhile.
const scopedManifestBytes = 4 << 20

// readExcerpt reads a volume's manifest. Each omitted path is the name of a partition outside the scope.
func (c *Catalog) readExcerpt(ctx context.Context, o objstore.Info) (bucket.Excerpt, error) {
	if c.opt.Scope.keepsAll() {
		return bucket.ReadExcerpt(ctx, c.opt.Store, o, nil)
	}
	size := min(max(o.Size, 0), scopedManifestBytes)
	if err := c.manifestBytes.Acquire(ctx, size); err != nil {
		return bucket.Excerpt{}, err
	}
	defer c.manifestBytes.Release(size)
	return bucket.ReadExcerpt(ctx, c.opt.Store, o, func(path string) bool {
		name, _, _ := partitionName(path)
		return name == "" || name != path || c.opt.Scope.has(name)
	})
}

// noteOmitted notes the directories that were left out of the volume's manifest.
func (v *Volume) noteOmitted(omitted map[string]bucket.Omitted) {
	v.omitted = slices.Grow(v.omitted, len(omitted))
	for name, o := range omitted {
		inc, _ := marker.ParseIncarnation(o.Incarnation) // a damaged id names no manifest
		v.omitted = append(v.omitted, omission{name, kafka.TopicID(o.TopicFile), inc})
	}
}

// An omission is a directory outside the scope, while its volume is being read.
type omission struct {
	name, topicID string
	inc           marker.Incarnation
}

// omit notes a directory if it is outside the scope, and reports whether it is.
func (v *Volume) omit(name, topicID string, inc marker.Incarnation) bool {
	if v.scope.has(name) {
		return false
	}
	v.omitted = append(v.omitted, omission{name, topicID, inc})
	return true
}

// dropOmitted frees what a volume's listing and manifest have of the partitions outside the scope.
func (c *Catalog) dropOmitted(v *Volume) {
	if len(v.omitted) == 0 {
		return
	}
	c.omitting.Lock()
	defer c.omitting.Unlock()
	for _, o := range v.omitted {
		delete(v.manifests, o.inc)
		delete(v.history, bucket.HashPartition(o.topicID, o.name))
		c.omittedTopics[topicKey{cluster: v.Cluster, name: TopicOf(o.name)}] = true
	}
	v.omitted = nil
	v.Unknown = nil
	v.manifests = maps.Collect(maps.All(v.manifests)) // a map does not shrink
	v.history = maps.Collect(maps.All(v.history))
	maps.DeleteFunc(v.Files, func(name string, _ []byte) bool { return name != bucket.MetaFile })
}

// OmittedTopics returns the sorted names of the topics with a partition outside the catalog's scope,
// from which a message can suggest one. An empty cluster id stands for any.
func (c *Catalog) OmittedTopics(cluster string) (names []string) {
	for t := range c.omittedTopics {
		if cluster == "" || cluster == t.cluster {
			names = append(names, t.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// EarlierClusters returns the ids of the clusters whose volume names others have taken, if a scope may
// have hidden their topics. An id can occur more than once.
func (c *Catalog) EarlierClusters() (ids []string) {
	if c.opt.Scope.keepsAll() {
		return nil
	}
	for _, v := range c.Volumes() {
		for _, b := range v.backups {
			if view := b.view.Load(); b.earlier && !view.Clone {
				ids = append(ids, view.Cluster)
			}
		}
	}
	return ids
}

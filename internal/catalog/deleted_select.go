package catalog

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
)

// A volume has a final manifest for each replica that has left it within backup.keep_deleted. This
// file decides which of them need a GET.
//
// A command that names its topics or partitions without a wildcard skips the other final manifests by
// their keys. If no volume has a named topic, it reads one of each deleted topic, so that the error can
// suggest a similar name.

// selectFinals returns the listed final manifests that may be in the scope.
func (c *Catalog) selectFinals(v *Volume, listed []objstore.Info) (selected []objstore.Info) {
	tags := v.scope.tags
	if tags == nil {
		return listed
	}

	v.skippedFinals = map[bucket.Tag]objstore.Info{}
	for _, o := range listed {
		id, _ := bucket.ParseFinalManifestKey("", v.dir, o.Key)
		topic, partition, tagged := bucket.TagsOf(id)
		if !tagged || tags[topic] || tags[partition] {
			selected = append(selected, o)
			continue
		}
		v.skippedFinals[topic] = o
		c.opt.Removals.get(o) // keeps the entry for a catalog with another scope
	}
	return selected
}

// readSuggestions reads one final manifest of each skipped topic, if no volume has a topic that the
// user has named. The name may be misspelled, and the error can then suggest a deleted topic too.
func (c *Catalog) readSuggestions(ctx context.Context) error {
	if !slices.ContainsFunc(c.opt.Scope.topics, c.lacksTopic) {
		return nil
	}

	read := map[bucket.Tag]objstore.Info{}
	for _, v := range c.volumes {
		maps.DeleteFunc(v.skippedFinals, func(topic bucket.Tag, _ objstore.Info) bool { return read[topic].Key != "" })
		maps.Copy(read, v.skippedFinals)
		if err := c.addRemovals(ctx, v, slices.Collect(maps.Values(v.skippedFinals))); err != nil {
			return err
		}
		c.dropOmitted(v)
	}
	return nil
}

func (c *Catalog) lacksTopic(topic string) bool {
	return !slices.ContainsFunc(c.volumes, func(v *Volume) bool {
		names := slices.AppendSeq(slices.Collect(maps.Keys(v.dirs)), maps.Keys(v.removals))
		return slices.ContainsFunc(names, func(name string) bool { return TopicOf(name) == topic })
	})
}

// RemovalCache has the summaries of the final manifests that the last two catalogs have listed. The
// zero value is empty, and a nil pointer caches nothing.
type RemovalCache struct {
	mu                sync.Mutex
	current, previous map[string]*removal // by key
}

// Clear drops all entries. No catalog with the cache may be opening.
func (rc *RemovalCache) Clear() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.current, rc.previous = nil, nil
}

// Ping returns once the cache's lock is free.
func (rc *RemovalCache) Ping() { linux.PingLocks(&rc.mu) }

// rotate drops the entries that were not used since its last call.
func (rc *RemovalCache) rotate() {
	if rc == nil {
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.previous, rc.current = rc.current, map[string]*removal{}
}

// get returns the summary of a listed object, or nil if it is unknown or was stored again.
func (rc *RemovalCache) get(o objstore.Info) *removal {
	if rc == nil {
		return nil
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	r := rc.previous[o.Key]
	if r == nil || r.object.Size != o.Size || !r.object.Modified.Equal(o.Modified) {
		return nil
	}
	rc.current[o.Key] = r
	return r
}

func (rc *RemovalCache) put(r *removal) {
	if rc == nil {
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.current[r.object.Key] = r
}

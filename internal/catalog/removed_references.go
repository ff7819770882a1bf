package catalog

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// removedReferences returns the references that the manifests of a volume's removed Kafka
// directories name. Such a directory has markers until the broker deletes its files, and a repair
// recreates their missing references. However new they are, these references are no evidence of a
// new directory.
func (c *Catalog) removedReferences(ctx context.Context, v *Volume) (map[marker.RefID]bool, error) {
	removed := maps.Clone(v.manifests)
	for _, dirs := range v.dirs {
		for _, d := range dirs {
			if d.current {
				delete(removed, d.inc)
			}
		}
	}
	ids := map[marker.RefID]bool{}
	var mu sync.Mutex
	err := each(ctx, slices.Collect(maps.Keys(removed)), func(ctx context.Context, inc marker.Incarnation) error {
		m, _, err := readManifest[bucket.Manifest](ctx, c.opt.Store, removed[inc])
		if m == nil || m.Layout == layout.Iggy { // a fenced directory is not removed
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for _, rec := range m.Records {
			ids[rec.RefID] = true
		}
		return nil
	})
	return ids, err
}

// keepFinalReferences adds to kept what the final manifests of the query's volume name. A replica
// that has moved away and back has such a manifest, and the mount releases its references in due time.
func (f *ownFinder) keepFinalReferences(ctx context.Context) error {
	if f.q.volume == nil || f.layout != layout.Kafka {
		return nil
	}
	for _, removal := range f.q.volume.removals[f.q.name] {
		final, _, err := readManifest[bucket.FinalManifest](ctx, f.c.opt.Store, removal.object)
		if err != nil {
			return err
		}
		if final == nil {
			continue
		}
		for _, rec := range final.Manifest.Records {
			f.kept[rec.RefID] = true
		}
	}
	return nil
}

package catalog

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// IggyTopics returns the topics of each Iggy volume, sorted by volume and name. A name is
// STREAM/TOPIC. Nothing in the store identifies an Iggy cluster, so each replica is a topic of its own.
//
// If listObjects is set, IggyTopics also finds the topics that are newer than the manifests, at the
// cost of [Catalog.Partitions].
func (c *Catalog) IggyTopics(ctx context.Context, listObjects bool) (all []Topic, err error) {
	iggy, _ := layout.Find(layout.Iggy, 0) // a built-in layout
	for _, v := range c.Volumes() {
		unidentified := v.Layout == "" && v.Cluster == ""
		if listObjects && (v.Layout == layout.Iggy || unidentified) {
			if _, _, err := c.Partitions(ctx, v); err != nil {
				return nil, err
			}
		}
		paths := map[string]map[int32]string{}
		for _, path := range v.IggyPartitions() {
			p, _ := iggy.Classify(path)
			number, _ := strconv.ParseInt(p.Number, 10, 32) // the layout has checked it
			if paths[p.Topic] == nil {
				paths[p.Topic] = map[int32]string{}
			}
			paths[p.Topic][int32(number)] = path
		}
		for _, name := range slices.Sorted(maps.Keys(paths)) {
			t := Topic{Name: name, Iggy: v, Partitions: slices.Sorted(maps.Keys(paths[name])), paths: paths[name]}
			if v.Clone() {
				t.Clone = v
			}
			all = append(all, t)
		}
	}
	return all, nil
}

// IggyPartitions returns the sorted paths of the Iggy partitions that the volume has.
func (v *Volume) IggyPartitions() (paths []string) {
	for name := range v.dirs {
		if iggy, _ := iggyPath(name); iggy && v.Has(name) {
			paths = append(paths, name)
		}
	}
	slices.Sort(paths)
	return paths
}

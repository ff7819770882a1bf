package catalog

import (
	"context"
	"fmt"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// PathLog names a log that has no topic id, and is therefore identified by its volume and its path:
// an Iggy partition, or a directory of the generic layout.
type PathLog struct {
	Volume *Volume
	Path   string // relative to the volume's root

	inc marker.Incarnation // set only for the generic layout
}

// PathLogs returns the Iggy partitions or the generic directories of a volume, in no particular
// order.
func (c *Catalog) PathLogs(ctx context.Context, v *Volume) (logs []PathLog, err error) {
	if v.Layout != layout.Generic {
		for _, path := range v.IggyPartitions() {
			logs = append(logs, PathLog{Volume: v, Path: path})
		}
		return logs, nil
	}
	// The volume keeps only the directories that are named like partitions.
	info, err := c.opt.Store.Head(ctx, bucket.VolumeManifestKey("", v.dir))
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", v.Name, err)
	}
	m, err := bucket.ReadManifest[bucket.VolumeManifest](ctx, c.opt.Store, info)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", v.Name, err)
	}
	for id, path := range m.Partitions {
		inc, _ := marker.ParseIncarnation(id) // a damaged id names no manifest
		logs = append(logs, PathLog{v, path, inc})
	}
	return logs, nil
}

// OpenLogAt opens the log that [Catalog.PathLogs] has named. The log of a generic directory consists of
// the segments in its manifest, because nothing relates its files to each other or to other volumes.
func (c *Catalog) OpenLogAt(ctx context.Context, at PathLog) (*Reader, error) {
	q := query{name: at.Path, volume: at.Volume, messagesOnly: true}
	if at.Volume.Layout != layout.Generic {
		return c.OpenLog(ctx, q)
	}

	own := &replica{volume: at.Volume, directory: &directory{inc: at.inc}}
	if err := c.readReplica(ctx, own); err != nil {
		return nil, fmt.Errorf("%s: %w", at.Path, err)
	}
	set := &replicaSet{request: c.newRequest(q, layout.Generic), own: own}
	col := newCollector(&sources{replicaSet: set}, seekPlan{})
	if err := col.addNamed(ctx, own); err != nil {
		return nil, fmt.Errorf("%s: %w", at.Path, err)
	}

	var chain builtChain
	if own.manifest == nil {
		set.add(Gap, 0, Unbounded, "the manifest of the directory is missing or unusable, so its files are unknown")
	} else {
		chain.Empty = own.manifest.Empty
	}
	for _, rec := range own.markers() {
		if s := col.segments.of(rec); len(s.Copies) > 0 {
			chain.Segments = append(chain.Segments, s)
			chain.Next = s.End + 1
		} else {
			set.add(Gap, s.Start, s.End, "the file with the base offset %d is missing or damaged in the store", s.Start)
		}
	}

	l := set.newLog(logStart{}, chain)
	l.own.Incarnation = at.inc
	return c.newReader(q, l), nil
}

package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/layout"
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
	info, err := c.opt.Store.Head(ctx, storefmt.VolumeManifestKey("", v.dir))
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", v.Name, err)
	}
	m, err := storefmt.ReadManifest[storefmt.VolumeManifest](ctx, c.opt.Store, info)
	if err != nil {
		return nil, fmt.Errorf("volume %s: %w", v.Name, err)
	}
	for id, path := range m.Partitions {
		inc, _ := marker.ParseIncarnation(id) // a damaged id names no manifest
		logs = append(logs, PathLog{v, path, inc})
	}
	return logs, nil
}

// LogAt returns the log that [Catalog.PathLogs] has named. The log of a generic directory consists of
// the segments in its manifest, because nothing relates its files to each other or to other volumes.
func (c *Catalog) LogAt(ctx context.Context, at PathLog) (*Log, error) {
	q := Query{Name: at.Path, Volume: at.Volume, MessagesOnly: true}
	if at.Volume.Layout != layout.Generic {
		return c.Log(ctx, q)
	}
	inv := newInventory(&Log{Name: at.Path, Layout: layout.Generic, Incarnation: at.inc, c: c, q: q})
	inv.own = &replica{volume: at.Volume, directory: &directory{inc: at.inc}}
	err := c.readReplica(ctx, inv.own)
	if err == nil {
		err = inv.addNamed(ctx, inv.own)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", at.Path, err)
	}
	if inv.own.manifest == nil {
		inv.add(Gap, 0, Unbounded, "the manifest of the directory is missing or unusable, so its files are unknown")
		return inv.Log, nil
	}
	for _, rec := range inv.own.manifest.Records {
		if s := inv.segment(rec); len(s.Copies) > 0 {
			inv.Segments = append(inv.Segments, s)
			inv.Next = s.End + 1
		} else {
			inv.add(Gap, s.Start, s.End, "the file with the base offset %d is missing or damaged in the store", s.Start)
		}
	}
	inv.Empty = inv.own.manifest.Empty
	return inv.Log, nil
}

// Stored returns the upload that the copy refers to, for reading its ranges.
func (c *Copy) Stored() remote.Segment { return c.segment() }

// ListSidecars describes the files that [Log.Sidecars] returns, and fails like it. It reads only
// the end of the preferred sidecar object if it can. The result then differs from that of
// Log.Sidecars if the rest of that object is damaged, or if an index has to be rebuilt.
func (l *Log) ListSidecars(ctx context.Context, i int) (map[string]remote.SidecarInfo, error) {
	c := l.Segments[i].Copies[0]
	at := slices.IndexFunc(c.sidecars, func(s sidecar) bool { return s.suffix == storefmt.SidecarSuffix && s.size > 0 })
	if at >= 0 && c.Registration.Shift == 0 { // a shift changes the files
		infos, err := c.segment().ListSidecar(ctx, l.c.opt.Store, c.sidecars[at].size)
		delete(infos, storefmt.ChecksumsSuffix)
		if err == nil || objread.IsOutage(err) {
			return infos, err
		}
	}
	files, err := l.Sidecars(ctx, i)
	return remote.DescribeSidecars(files), err
}

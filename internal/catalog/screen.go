package catalog

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

const (
	// screenedVolumes is the number of volumes that are searched at a time, while a broker waits.
	screenedVolumes = 128
	// searchesPerCPU limits how many of their manifests are downloaded and searched. It is enough to keep
	// a CPU busy. With more, each response for a replica's volume would wait behind the searches.
	searchesPerCPU = 16
)

// OpenReplicas is like [Open], but reads only the volumes whose manifest or tail index names a partition
// of o.Scope, and those in doubt. Of the others it knows only the owner object, and [Catalog.Volumes]
// omits them. A log can then miss an election or a DeleteRecords call of which only a former replica
// has evidence. That is acceptable only for a new follower, which the partition's leader corrects.
//
// A clone is in doubt, and so is a volume of a replica's node, because their uploads must be recognized.
// OpenReplicas needs a scope, ignores o.Now, and calls [objstore.Clock] while it searches.
func OpenReplicas(ctx context.Context, o Options) (*Catalog, error) {
	c, err := findVolumes(ctx, o)
	if err != nil {
		return nil, err
	}
	var clock errgroup.Group
	clock.Go(func() (err error) {
		c.opt.Now, err = objstore.Clock(ctx, o.Store, o.Prefix)
		return err
	})
	reading := make(chan struct{}, scopedVolumes)
	searching := make(chan struct{}, searchesPerCPU*runtime.GOMAXPROCS(0))
	err = c.readVolumes(ctx, screenedVolumes, func(ctx context.Context, v *Volume) error {
		unrelated, err := c.screen(ctx, v, searching)
		if unrelated || err != nil {
			return err
		}
		if err := clock.Wait(); err != nil {
			return err
		}
		reading <- struct{}{} // each reader ends with ctx
		defer func() { <-reading }()
		return c.readVolume(ctx, v)
	})
	if err = cmp.Or(clock.Wait(), err); err != nil {
		return nil, err
	}
	read := slices.DeleteFunc(slices.Clone(c.volumes), func(v *Volume) bool { return v.Seen.IsZero() })
	twins := slices.DeleteFunc(slices.Clone(c.volumes), func(v *Volume) bool {
		return !v.Seen.IsZero() || !slices.ContainsFunc(read, v.sameNode)
	})
	return c, eachLimited(ctx, scopedVolumes, twins, c.readVolume)
}

// screen reports whether a volume is known to have no partition of the scope, and then sets its owner.
// It leaves an unusable object to readVolume, which reports it.
func (c *Catalog) screen(ctx context.Context, v *Volume, searching chan struct{}) (unrelated bool, err error) {
	named, err := c.mayName(ctx, v, searching)
	var content []byte
	if err == nil && !named {
		_, content, err = objstore.ReadSmall(ctx, c.opt.Store, bucket.OwnerKey("", v.dir), bucket.MaxOwnerSize)
	}
	switch {
	case objstore.IsObjectFault(err), errors.Is(err, bucket.ErrNewerManifest), errors.Is(err, tail.ErrNewer):
		return false, nil
	case err != nil, named:
		return false, err
	}
	v.Owner, err = bucket.ParseOwner(content)
	v.identifyBroker()
	return err == nil && v.Owner.Volume != "" && !v.Clone(), nil
}

// mayName searches a volume for a partition of the scope. It begins with the tail indexes, which take a
// tenth of the manifest's time, so that the replicas are read while the other volumes are searched.
func (c *Catalog) mayName(ctx context.Context, v *Volume, searching chan struct{}) (bool, error) {
	for o, err := range bucket.PagerOf(c.opt.Store, tail.IndexPrefix(v.dir)).Objects(ctx) {
		if err != nil {
			return false, err
		}
		at, isIndex := tail.ParseIndexKey(o.Key)
		if !isIndex {
			continue
		}
		names, err := at.ReadNames(ctx, c.opt.Store, o.Size)
		if err != nil || slices.ContainsFunc(names, c.opt.Scope.match) {
			return true, err
		}
	}
	searching <- struct{}{} // each search ends with ctx
	defer func() { <-searching }()
	return bucket.ManifestMayList(ctx, c.opt.Store, bucket.VolumeManifestKey("", v.dir), func(path string) bool {
		if strings.HasSuffix(path, "-future") || strings.HasSuffix(path, "-stray") {
			path, _, _ = partitionName(path)
		}
		return c.opt.Scope.match(path)
	})
}

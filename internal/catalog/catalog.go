package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
)

// ErrNoVolumes means that the store has no volume under the prefix. Readers that need one return it.
var ErrNoVolumes = errors.New("the store has no volume")

// Options select the part of a store to read.
type Options struct {
	Store       *bucket.Bucket
	Prefix      string // key prefix of the volumes
	SharePrefix string // key prefix of shared objects
	// Now is the time on the store's clock (see [objstore.Clock]), which decides whether a volume
	// is running. If it is zero, this machine's time is used.
	Now time.Time
	// Only, if it is not empty, is the name of the only volume to read.
	Only string
	// StateOf, if it is not empty, is the name of the only volume whose saved cluster state is read.
	StateOf string
	// Scope selects the partitions to read and to keep in memory. Their logs are the same as
	// without it, a query for another partition fails, and [Volume.Files] lacks Kafka's checkpoints.
	Scope Scope
	// Groups, if it is not nil, replaces the listing of the groups that have shared objects.
	Groups []string
	// Originals is [Catalog.Originals] of an earlier catalog, or nil. It saves reading a partition's
	// manifest for each of these volumes.
	Originals map[string]string
	// Removals, if it is not nil, caches the final manifests from one catalog to the next.
	Removals *RemovalCache
}

// Catalog is a view of a store. It reads the volumes once, and each partition on demand.
type Catalog struct {
	opt     Options
	volumes []*Volume // by name
	groups  []string  // the names of the groups that have shared objects
	long    longNames

	manifestBytes *semaphore.Weighted // see scopedManifestBytes

	omitting      sync.Mutex // guards omittedTopics while the volumes are read
	omittedTopics map[topicKey]bool
	states        sync.Map // caches a savedState for each cluster id
	chosenPoints  sync.Map // by cluster id; see [Catalog.ChooseConcurrent]
}

// parallel is the number of concurrent requests of one call.
const parallel = 32

// scopedVolumes is the number of volumes that a catalog with a scope reads at a time. Each takes about
// 1 KiB per replica meanwhile.
const scopedVolumes = 24

// Open reads the owner, the heartbeat and the manifest of every volume in a store.
func Open(ctx context.Context, o Options) (*Catalog, error) {
	c, err := findVolumes(ctx, o)
	if err != nil {
		return nil, err
	}
	limit := parallel
	if !o.Scope.keepsAll() {
		limit = scopedVolumes
	}

	if err := c.readVolumes(ctx, limit, c.readVolume); err != nil {
		return nil, err
	}
	return c, c.readSuggestions(ctx)
}

// findVolumes returns a catalog whose volumes have only their names.
func findVolumes(ctx context.Context, o Options) (*Catalog, error) {
	if o.Now.IsZero() {
		o.Now = time.Now()
	}
	c := &Catalog{opt: o, long: longNames{loading: make(chan struct{}, 1)}, omittedTopics: map[topicKey]bool{}}
	c.manifestBytes = semaphore.NewWeighted(scopedManifestBytes)
	o.Removals.rotate()
	var groups errgroup.Group
	groups.Go(func() (err error) {
		c.groups = o.Groups
		if c.groups == nil {
			c.groups, err = bucket.PagerBelow(o.Store, bucket.JoinKey(o.SharePrefix, bucket.SharedDir)).Directories(ctx)
		}
		return err
	})
	names, err := bucket.PagerBelow(o.Store, o.Prefix).Directories(ctx)
	if err = cmp.Or(err, groups.Wait()); err != nil {
		return nil, err
	}
	for _, name := range names {
		if bucket.ValidName(name) {
			c.volumes = append(c.volumes, &Volume{Name: name, dir: bucket.JoinKey(o.Prefix, name)})
		}
	}
	if err := c.addMembers(ctx); err != nil {
		return nil, err
	}
	if o.Only != "" {
		c.volumes = slices.DeleteFunc(c.volumes, func(v *Volume) bool { return v.Name != o.Only })
	}
	return c, nil
}

// readVolumes calls read for each volume. It drops the empty directories that some stores list.
func (c *Catalog) readVolumes(ctx context.Context, limit int, read func(context.Context, *Volume) error) error {
	err := eachLimited(ctx, limit, c.volumes, func(ctx context.Context, v *Volume) error {
		err := read(ctx, v)
		if err == nil && v.Seen.IsZero() && v.Owner.Volume == "" && !v.elsewhere {
			var page objstore.Page
			page, err = c.opt.Store.List(ctx, v.dir+"/", "", objstore.ListOptions{})
			v.keyless = len(page.Objects) == 0
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", v.Name, err)
		}
		return nil
	})
	c.volumes = slices.DeleteFunc(c.volumes, func(v *Volume) bool { return v.keyless })
	return err
}

// addMembers adds the volumes under other prefixes that share objects with those under ours. Only a
// separate share prefix can have such members: otherwise they name the original of a copied bucket.
func (c *Catalog) addMembers(ctx context.Context) error {
	if c.opt.SharePrefix == c.opt.Prefix {
		return nil
	}
	for _, group := range c.groups {
		below := share.MemberKey(bucket.GroupDir(c.opt.SharePrefix, group), "") + "/"
		err := bucket.PagerOf(c.opt.Store, below).Each(ctx, func(o objstore.Info) {
			dir := strings.TrimPrefix(o.Key, below)
			if !slices.ContainsFunc(c.volumes, func(v *Volume) bool { return v.dir == dir }) {
				c.volumes = append(c.volumes, &Volume{Name: dir, dir: dir, elsewhere: true})
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Volumes returns the volumes under the prefix, by name.
func (c *Catalog) Volumes() []*Volume {
	return slices.DeleteFunc(slices.Clone(c.volumes), func(v *Volume) bool { return v.Seen.IsZero() || v.elsewhere })
}

// Groups returns the names of the groups that have shared objects.
func (c *Catalog) Groups() []string { return slices.Clone(c.groups) }

// Volume returns the volume of that name, even if its owner object and manifests are lost. It
// returns nil if the store has none of the volume's keys.
func (c *Catalog) Volume(name string) *Volume {
	for _, v := range c.volumes {
		if v.Name == name && !v.elsewhere {
			return v
		}
	}
	return nil
}

// each calls do for all items in parallel, and returns the first error.
func each[T any](ctx context.Context, items []T, do func(context.Context, T) error) error {
	return eachLimited(ctx, parallel, items, do)
}

func eachLimited[T any](ctx context.Context, limit int, items []T, do func(context.Context, T) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(limit)
	for _, item := range items {
		g.Go(func() error { return do(ctx, item) })
	}
	return g.Wait()
}

// NoVolumesError returns the error of a command that has found no volume in the store at location.
func NoVolumesError(location, prefix string) error {
	return fmt.Errorf("%s has no volume under the prefix %q; check the bucket and the prefix, which are in the URL unless `--store-prefix` sets the prefix; "+
		"if its objects were deleted, see docs/reference/recipes.md#deleted-objects", location, prefix)
}

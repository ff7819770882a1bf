package follow

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog"
	"github.com/tierfs/tierfs/internal/objstore"
)

// parallelListings is the number of volumes that a poll lists at a time.
const parallelListings = 32

// digests has a hash of the listing of each volume's manifests, tail index and heartbeat, by the name
// of the volume.
type digests map[string]uint64

// listVolumes costs one request, and one for each page of each volume's state.
func listVolumes(ctx context.Context, o catalog.Options) (digests, error) {
	names, err := bucket.PagerBelow(o.Store, o.Prefix).Directories(ctx)
	if err != nil {
		return nil, err
	}

	sums := make([]uint64, len(names))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelListings)
	for i, name := range names {
		if !bucket.ValidName(name) {
			continue
		}
		g.Go(func() error {
			sum := xxh3.New()
			err := bucket.PagerBelow(o.Store, bucket.JoinKey(o.Prefix, name, bucket.StateDir)).Each(ctx, func(o objstore.Info) {
				fmt.Fprintln(sum, o.Key, o.Size, o.Modified.UnixNano())
			})
			sums[i] = sum.Sum64()
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}

	all := digests{}
	for i, name := range names {
		all[name] = sums[i]
	}
	return all, nil
}

// maxRecordedKeys bounds the memory of a recorder, to about 16 MiB.
const maxRecordedKeys = 1 << 16

// recorder keeps the pages that a poll has listed, so that its catalog need not list them again.
type recorder struct {
	objstore.Store

	mu    sync.Mutex
	pages map[[2]string]objstore.Page // by prefix and preceding key
	free  int                         // the number of keys that may still be recorded
}

func newRecorder(s objstore.Store) *recorder {
	return &recorder{Store: s, pages: map[[2]string]objstore.Page{}, free: maxRecordedKeys}
}

// List implements [objstore.Store]. It replays a page only once.
func (r *recorder) List(ctx context.Context, prefix, after string, opts objstore.ListOptions) (objstore.Page, error) {
	key := [2]string{prefix, after}
	r.mu.Lock()
	page, recorded := r.pages[key]
	delete(r.pages, key)
	r.mu.Unlock()
	if recorded {
		return page, nil
	}

	page, err := r.Store.List(ctx, prefix, after, opts)

	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && len(page.Objects) < r.free {
		r.pages[key] = page
		r.free -= len(page.Objects)
	}
	return page, err
}

// stop ends the recording.
func (r *recorder) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.free = 0
}

// knownGroups returns the groups with shared objects, or nil if the catalog must list them.
func (b *Bucket) knownGroups(listed digests, before *snapshot) []string {
	_, hasShared := listed[bucket.SharedDir]
	if o := b.opt.Catalog; o.SharePrefix == o.Prefix && !hasShared {
		return []string{}
	}
	// A cluster with a group of its own name uses no other.
	if groups := before.catalog.Groups(); slices.Contains(groups, bucket.GroupOf(b.opt.Cluster)) {
		return groups
	}
	return nil
}

package deletion

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/marker"
)

// parallelReleases is how many releases use the store at the same time.
const parallelReleases = 8

// release is the progress of the sharing protocol's deletion for one tombstone. The protocol waits
// between its steps, so a release spans several collections.
type release struct {
	share.Release      // only the collection that has set busy may use it
	busy          bool // guarded by Queue.mu
}

// beginRelease reserves a tombstone's release for the caller, and starts with first if there is no
// release yet. It returns nil if another collection has reserved the release.
func (q *Queue) beginRelease(name string, first share.Release) *release {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.releases[name]
	if r == nil {
		r = &release{Release: first}
		q.releases[name] = r
	}
	if r.busy {
		return nil
	}
	r.busy = true
	return r
}

// endRelease ends the reservation, and reports whether the release is complete. next is when its
// next step is due, or zero if no step is left. After an error, the due time stays as it is.
func (q *Queue) endRelease(name string, next time.Time, err error) (complete bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.releases[name].busy = false
	if err != nil {
		return false
	}
	if next.IsZero() {
		delete(q.releases, name)
		return true
	}
	if t := q.tombstones[name]; t != nil {
		t.Due = next
	}
	return false
}

// splitShared separates the uploads that another volume may reference from the private ones. In a
// sharing group that includes uploads under the volume's own keys, because a replica may have been
// seeded from them.
func (c *Collector) splitShared(all []candidate) (shared, private []candidate) {
	sharing := c.opt.Ownership.Sharing()
	for _, d := range all {
		if len(d.keys) > 0 && (sharing || d.Record.Shared()) {
			shared = append(shared, d)
		} else {
			private = append(private, d)
		}
	}
	return shared, private
}

// releaseAll advances the releases of all uploads, and returns the uploads whose release is
// complete. It postpones an upload if the store refuses a request for it.
func (c *Collector) releaseAll(ctx context.Context, all []candidate) (released []candidate, err error) {
	if len(all) == 0 {
		return nil, nil
	}

	err = c.opt.Point("retire:release", func() error {
		var mu sync.Mutex // guards released
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(parallelReleases)

		for _, d := range all {
			g.Go(func() error {
				complete, err := c.release(ctx, d.Tombstone)
				if err != nil && ctx.Err() == nil && isRefusal(err) {
					c.postponeRefused(d, err)
					return nil
				}

				if complete {
					mu.Lock()
					defer mu.Unlock()
					released = append(released, d)
				}
				return err
			})
		}
		return g.Wait()
	})
	return released, err
}

// release advances one tombstone's release, and reports whether the release is complete.
//
// For example, three replicas share an object. The first two to delete the segment only remove
// their references. The third finds no other reference, and announces the deletion in the store. A
// later collection deletes the object, unless a new replica has taken a reference in the meantime.
func (c *Collector) release(ctx context.Context, t Tombstone) (complete bool, err error) {
	reg, err := c.opt.Table.Registration(t.Record)
	if err != nil {
		return false, err
	}

	stem := bucket.Stem(reg.Stem(t.Record))
	hasSidecar := t.Record.Flags&marker.FlagSidecar != 0
	r := c.opt.Queue.beginRelease(t.name, share.Release{Upload: stem, RefID: t.Record.RefID, HasSidecar: hasSidecar})
	if r == nil { // another collection is advancing it
		return false, nil
	}

	next, err := c.advance(ctx, &r.Release)
	return c.opt.Queue.endRelease(t.name, next, err), err
}

// advance takes the steps of a release that are due. It returns when the next step is due, or zero
// if no step is left.
func (c *Collector) advance(ctx context.Context, r *share.Release) (next time.Time, err error) {
	switch {
	case c.opt.Ownership.IsClone():
		// A clone has created only the reference. The sweeps of the original's group delete the object.
		return time.Time{}, c.opt.Store.Delete(ctx, r.Upload.Ref(r.RefID))
	case c.decommissioning.Load():
		return time.Time{}, c.releaseWithoutWaiting(ctx, r)
	}
	return c.opt.Group.Release(ctx, r)
}

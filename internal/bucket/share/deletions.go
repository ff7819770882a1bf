package share

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// Deletions tracks, in memory, releases that wait concurrently. If the process exits before they
// finish, the next orphan sweep picks up the remaining work. The methods may be called
// concurrently, except for Undo.
type Deletions struct {
	Group *Group
	// OnDeleted, if it is not nil, is called for each deleted upload. Calls do not overlap.
	OnDeleted func(bucket.Stem)

	mu  sync.Mutex // guards the fields below
	all map[deletionKey]*pending
}

type deletionKey struct {
	upload bucket.Stem
	refID  marker.RefID
}

type pending struct {
	r       Release
	due     time.Time // by the local clock
	running bool      // a call of Advance is working on it
}

// parallelReleases is the number of releases that send requests at the same time.
const parallelReleases = 16

// Add queues a release, unless the same release is already pending. It does not block.
func (d *Deletions) Add(r Release) {
	key := deletionKey{r.Upload, r.RefID}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.all == nil {
		d.all = map[deletionKey]*pending{}
	}
	if d.all[key] == nil {
		d.all[key] = &pending{r: r}
	}
}

// Pending returns the number of unfinished releases.
func (d *Deletions) Pending() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.all)
}

// Advance runs the next steps of all releases that are due. It returns the number of uploads that
// it deleted, and the time at which the next release is due, which is zero if none is left. err is
// the first failure. A failed release can be retried immediately.
//
// After a failure, Advance starts no further release. It does not cancel the releases in flight,
// because the store could execute a cancelled DELETE of a reference after [Deletions.Undo].
func (d *Deletions) Advance(ctx context.Context) (deleted int, next time.Time, err error) {
	steps, untilFailure := errgroup.WithContext(ctx)
	steps.SetLimit(parallelReleases)
	for key, p := range d.take() {
		steps.Go(func() error {
			again := time.Time{}
			err := untilFailure.Err()
			if err == nil {
				again, err = d.Group.Release(ctx, &p.r)
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			p.due = again
			p.running = false
			if err == nil && again.IsZero() {
				delete(d.all, key)
				if p.r.Deleted {
					deleted++
				}
				if p.r.Deleted && d.OnDeleted != nil {
					d.OnDeleted(key.upload)
				}
			}
			return err
		})
	}
	err = steps.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.all {
		if next.IsZero() || p.due.Before(next) {
			next = p.due
		}
	}
	return deleted, next, err
}

// take returns the releases that are due. The caller owns each of them until it clears running.
func (d *Deletions) take() map[deletionKey]*pending {
	now := d.Group.time()
	due := map[deletionKey]*pending{}
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, p := range d.all {
		if !p.running && !p.due.After(now) {
			p.running = true
			due[key] = p
		}
	}
	return due
}

// Finish calls Advance until no release is left or a step fails. After each round, it calls
// progress with the number of pending releases and the time of the next round.
func (d *Deletions) Finish(ctx context.Context, progress func(left int, next time.Time)) (deleted int, err error) {
	for {
		n, next, err := d.Advance(ctx)
		deleted += n
		if err != nil {
			return deleted, err
		}
		left := d.Pending()
		progress(left, next)
		if left == 0 {
			return deleted, nil
		}
		timer := time.NewTimer(max(time.Until(next), 0))
		select {
		case <-ctx.Done():
			timer.Stop()
			return deleted, context.Cause(ctx)
		case <-timer.C:
		}
	}
}

// Undo reverts releases for a volume that was presumed dead but is running again. It rewrites the
// reference of each release, finished or not, and then removes the deletion notice if the release
// has not begun to delete objects. The other releases keep their notices, because a DELETE may
// still be in flight. Undo sends its requests to s, which is the group's store or another client
// for it. No other method may be called during or after Undo.
func (d *Deletions) Undo(ctx context.Context, s *bucket.Bucket, releases []Release) error {
	g := &Group{Store: s, Volume: d.Group.Volume, ID: d.Group.ID}
	var steps errgroup.Group
	steps.SetLimit(parallelReleases)
	for _, r := range releases {
		steps.Go(func() error {
			if r.RefID != 0 {
				if err := g.putRef(ctx, r.Upload, r.RefID, r.Shift); err != nil {
					return err
				}
			}
			if p := d.all[deletionKey{r.Upload, r.RefID}]; p != nil && p.r.at < remove {
				return g.abort(ctx, &p.r)
			}
			return nil
		})
	}
	return steps.Wait()
}

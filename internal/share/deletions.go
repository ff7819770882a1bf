package share

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Deletions are releases that wait side by side, in memory. Whoever ends before they do leaves what remains to the next sweep. All methods may be called in parallel.
type Deletions struct {
	Group *Group

	mu  sync.Mutex // guards what follows
	all map[deletionKey]*pending
}

type deletionKey struct {
	upload Stem
	refID  marker.HoldID
}

type pending struct {
	r       Release
	due     time.Time // by our clock
	running bool      // somebody is at it
}

// parallelReleases is how many releases ask the store at once.
const parallelReleases = 16

// Add begins a release, unless the same one is under way. It does not block.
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

// Pending is how many are not done.
func (d *Deletions) Pending() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.all)
}

// Advance takes the next steps of all releases whose time has come. It returns how many uploads it has deleted, and when the next time comes; zero: nothing is left. What failed can be
// tried again at once, and err has the first failure.
//
// After a failure no further release begins. Those under way are not cancelled: the store could carry out a cancelled DELETE of a ref after [Deletions.Undo].
func (d *Deletions) Advance(ctx context.Context) (deleted int, next time.Time, err error) {
	steps, untilFailure := errgroup.WithContext(ctx)
	steps.SetLimit(parallelReleases)
	for key, p := range d.take() {
		steps.Go(func() error {
			again, err := time.Time{}, untilFailure.Err()
			if err == nil {
				again, err = d.Group.Release(ctx, &p.r)
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			p.due, p.running = again, false
			if err == nil && again.IsZero() {
				delete(d.all, key)
				if p.r.Deleted {
					deleted++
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

// take returns those whose time has come. They are the caller's until taken is false again.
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

// Finish goes on until nothing is left, or a step fails. progress is told after each round how many are left, and when it goes on.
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

// Undo is for a volume that was taken for gone and is back. It puts the refs of releases again, whether these are done or not, and then takes back
// the marks of those that have not begun to delete. The others keep theirs: a DELETE may still be on its way. It asks s, which is the group's store
// or another way to it. No other method may run meanwhile, or be called afterwards.
func (d *Deletions) Undo(ctx context.Context, s objstore.Store, releases []Release) error {
	g := &Group{Store: s, Volume: d.Group.Volume, ID: d.Group.ID}
	var steps errgroup.Group
	steps.SetLimit(parallelReleases)
	for _, r := range releases {
		steps.Go(func() error {
			if r.RefID != 0 {
				if err := g.PutRef(ctx, r.Upload, r.RefID); err != nil {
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

package share

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Release is the state of one attempt to remove a reference, and to delete the upload if no other
// reference exists. The caller creates a new Release, with Upload and RefID set, for each attempt,
// including after a restart.
type Release struct {
	Upload bucket.Stem
	RefID  marker.RefID // 0 if the upload is an orphan
	// Shift is that of the reference. Only [Deletions.Undo] needs it.
	Shift kafka.Shift
	// HasSidecar is set if the upload is known to have had a sidecar object. A full store needs that.
	HasSidecar bool

	// Deleted is set once the release has deleted the upload's objects.
	Deleted bool

	at      step
	due     time.Time // when the next step is due, by the local clock
	attempt uint64    // id of the deletion notice; 0 if none was written
	objects []string  // keys to delete first
	garbage []string  // keys to delete after objects
}

// step identifies the next action of a release.
type step int

const (
	dropRef     step = iota // remove the reference, and write a notice if no other reference exists
	dropSidecar             // the store is full: delete the sidecar object in place of a notice
	dropSegment             // the store is full: check for references again, and delete the objects
	confirm                 // check for references again
	remove                  // delete the objects
	cleanUp                 // delete the notices and old claims
	done
)

// Release runs the next steps of r until r is finished or has to wait. It returns the time at which
// to call it again, or zero if r is finished. The caller also calls it again after an error. Many
// releases can be pending at once, but only one goroutine at a time may use each.
func (g *Group) Release(ctx context.Context, r *Release) (again time.Time, err error) {
	for r.at != done {
		if g.time().Before(r.due) {
			return r.due, nil
		}
		switch r.at {
		case dropRef:
			err = g.dropRef(ctx, r)
		case dropSidecar, dropSegment:
			err = g.withoutNotice(ctx, r)
		case confirm:
			err = g.confirm(ctx, r)
		case remove:
			err = g.remove(ctx, r)
		case cleanUp:
			err = g.delete(ctx, r.garbage)
			r.next(err, done, 0, g)
		}
		if err != nil {
			return time.Time{}, err
		}
	}
	return time.Time{}, nil
}

// next schedules the step to after delay, unless err is set.
func (r *Release) next(err error, to step, delay time.Duration, g *Group) {
	if err == nil {
		r.at, r.due = to, g.time().Add(delay)
	}
}

func (g *Group) dropRef(ctx context.Context, r *Release) error {
	if r.RefID != 0 {
		if err := g.Store.Delete(ctx, r.Upload.Ref(r.RefID)); err != nil {
			return err
		}
	}
	if r.RefID != 0 && g.isAlone() && !g.isGuestAt(r.Upload) { // the confirm step finds any other reference
		err := g.putNotice(ctx, r)
		if !errors.Is(err, objstore.ErrFull) {
			return err
		}
	}
	listed, err := g.list(ctx, r.Upload.Scope())
	if err != nil {
		return err
	}
	u := listed.of(r.Upload)
	switch {
	case hasKey(u, r.Upload.Ref(r.RefID)): // the listing is stale, because it has our reference
		r.next(nil, dropRef, g.wait(), g)
		return nil
	case u.Has(bucket.KindRef):
		return g.abort(ctx, r)
	case len(u.Objects) == 0:
		r.at = done
		return nil
	case len(objectsOf(u)) == 0: // an earlier attempt deleted the objects at an unknown time
		r.collect(listed)
		r.next(nil, cleanUp, g.wait(), g)
		return nil
	}

	err = g.putNotice(ctx, r)
	if errors.Is(err, objstore.ErrFull) && (r.HasSidecar || u.Has(bucket.KindSidecar)) {
		r.next(nil, dropSidecar, g.wait(), g) // a reference from before the store was full may not be listed yet
		return nil
	}
	return err
}

// withoutNoticeTimeout bounds the time from the check for references to the deletion that follows it.
const withoutNoticeTimeout = time.Minute

// withoutNotice takes the next step of a deletion in a full store, or returns to the ordinary steps
// if the store now accepts the notice.
func (g *Group) withoutNotice(ctx context.Context, r *Release) error {
	err := g.putNotice(ctx, r)
	if !errors.Is(err, objstore.ErrFull) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, withoutNoticeTimeout)
	defer cancel()
	listed, err := g.list(ctx, r.Upload.Scope())
	switch {
	case err != nil:
		return err
	case listed.of(r.Upload).Has(bucket.KindRef):
		return g.abort(ctx, r)
	case r.at == dropSegment:
		r.collect(listed)
		return g.remove(ctx, r)
	}

	err = g.Store.Delete(ctx, r.Upload.Sidecar())
	r.next(err, dropSegment, g.wait(), g)
	return err
}

// putNotice writes this attempt's deletion notice.
func (g *Group) putNotice(ctx context.Context, r *Release) error {
	if r.attempt == 0 {
		r.attempt = g.random()
	}
	err := g.put(ctx, r.Upload.Notice(r.attempt))
	r.next(err, confirm, g.wait(), g)
	return err
}

func (g *Group) confirm(ctx context.Context, r *Release) error {
	listed, err := g.list(ctx, r.Upload.Scope())
	if err != nil {
		return err
	}
	u := listed.of(r.Upload)
	marked := hasKey(u, r.Upload.Notice(r.attempt))
	switch {
	case u.Has(bucket.KindRef):
		return g.abort(ctx, r)
	case !marked && len(objectsOf(u)) > 0: // the listing is stale, because it lacks our notice
		r.due = g.time().Add(g.wait())
		return nil
	}
	r.collect(listed)
	r.at = remove
	return nil
}

// abort ends a release whose upload is still referenced, and removes the release's deletion notice.
func (g *Group) abort(ctx context.Context, r *Release) (err error) {
	if r.attempt != 0 {
		err = g.Store.Delete(ctx, r.Upload.Notice(r.attempt))
	}
	r.next(err, done, 0, g)
	return err
}

func (g *Group) remove(ctx context.Context, r *Release) error {
	err := g.delete(ctx, r.objects)
	r.Deleted = err == nil
	r.next(err, cleanUp, g.wait(), g)
	return err
}

func (g *Group) delete(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return g.Store.Delete(ctx, keys...)
}

// collect records the keys to delete. The upload's objects come first, with the segment last. They
// are followed by the deletion notices of all attempts, and by the claims that are older than this
// attempt's notice. The claims are deleted even if the folder has other uploads, because those may
// be deleted at the same time. Deleting a claim too early costs at most a duplicate upload.
func (r *Release) collect(listed contents) {
	u := listed.of(r.Upload)
	log := r.Upload.Log()
	r.objects = append(slices.DeleteFunc(objectsOf(u), func(key string) bool { return key == log }), log)
	r.garbage = nil
	var marked time.Time
	for _, o := range u.All(bucket.KindDeletionNotice) {
		r.garbage = append(r.garbage, o.Key)
		if o.Key == r.Upload.Notice(r.attempt) {
			marked = o.Modified
		}
	}
	for _, c := range listed.claims() {
		if c.modified.Before(marked) {
			r.garbage = append(r.garbage, c.key)
		}
	}
}

package share

import (
	"context"
	"slices"
	"time"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Release gives one ref back, and deletes the upload if nobody else has one. It is made anew, with the two exported fields, for each attempt: after a restart, too.
type Release struct {
	Upload Stem
	RefID  marker.HoldID // 0: none, the upload is an orphan

	// Deleted: nobody needed the upload, and its objects are gone.
	Deleted bool

	at      step
	due     time.Time // of that step, by our clock
	attempt uint64    // 0: no mark of deletion was put
	objects []string  // what is deleted first
	garbage []string  // what goes when these are gone
}

// step is what a release does next.
type step int

const (
	dropRef step = iota // remove the ref, and mark the upload if there is no other one
	confirm             // look again for refs
	remove              // delete the objects
	cleanUp             // delete the marks
	done
)

// Release takes the next steps of a deletion, until it has to wait or is done. It returns when to call it again, zero at the end. After an error it is to be
// called again, too. Many releases can wait side by side; one belongs to one caller at a time.
func (g *Group) Release(ctx context.Context, r *Release) (again time.Time, err error) {
	for r.at != done {
		if g.time().Before(r.due) {
			return r.due, nil
		}
		switch r.at {
		case dropRef:
			err = g.dropRef(ctx, r)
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

// next goes on to a step after a pause, unless the last one failed.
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
	if r.RefID != 0 && g.isAlone() { // nobody else has a ref, or the next step finds it
		return g.putNotice(ctx, r)
	}
	listed, err := g.list(ctx, r.Upload.scope())
	if err != nil {
		return err
	}
	u := listed.of(r.Upload)
	switch {
	case slices.Contains(u.refs, r.Upload.Ref(r.RefID)): // the listing is older than the deletion of our ref
		r.next(nil, dropRef, g.wait(), g)
		return nil
	case len(u.refs) > 0:
		return g.abort(ctx, r)
	case len(u.objects) == 0 && len(u.notices) == 0:
		r.at = done
		return nil
	case len(u.objects) == 0: // an attempt ended here, we do not know when
		r.collect(listed)
		r.next(nil, cleanUp, g.wait(), g)
		return nil
	}
	return g.putNotice(ctx, r)
}

// putNotice says in the store that this attempt is about to delete the upload.
func (g *Group) putNotice(ctx context.Context, r *Release) error {
	if r.attempt == 0 {
		r.attempt = g.random()
	}
	err := g.put(ctx, r.Upload.notice(r.attempt))
	r.next(err, confirm, g.wait(), g)
	return err
}

func (g *Group) confirm(ctx context.Context, r *Release) error {
	listed, err := g.list(ctx, r.Upload.scope())
	if err != nil {
		return err
	}
	u := listed.of(r.Upload)
	marked := slices.ContainsFunc(u.notices, func(o objstore.Info) bool { return o.Key == r.Upload.notice(r.attempt) })
	switch {
	case len(u.refs) > 0:
		return g.abort(ctx, r)
	case !marked && len(u.objects) > 0: // the listing is older than our mark
		r.due = g.time().Add(g.wait())
		return nil
	}
	r.collect(listed)
	r.at = remove
	return nil
}

// abort leaves the upload to those who need it.
func (g *Group) abort(ctx context.Context, r *Release) (err error) {
	if r.attempt != 0 {
		err = g.Store.Delete(ctx, r.Upload.notice(r.attempt))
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

// collect notes what is to be deleted: the objects, the segment last, so that none is there without its side files; then the marks of deletion, by whomever; and
// the claims that are older than our mark. These go whatever else is in the folder, which may be deleted at the same time. A claim that goes too
// early costs a second copy at most.
func (r *Release) collect(listed contents) {
	u := listed.of(r.Upload)
	log := r.Upload.Log()
	r.objects = append(slices.DeleteFunc(slices.Clone(u.objects), func(key string) bool { return key == log }), log)
	r.garbage = nil
	var marked time.Time
	for _, o := range u.notices {
		r.garbage = append(r.garbage, o.Key)
		if o.Key == r.Upload.notice(r.attempt) {
			marked = o.Modified
		}
	}
	for _, c := range listed.claims {
		if c.modified.Before(marked) {
			r.garbage = append(r.garbage, c.key)
		}
	}
}

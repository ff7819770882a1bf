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
	Hold   marker.HoldID // 0: none, the upload is an orphan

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
	letGo   step = iota // remove the ref, and mark the upload if there is no other one
	confirm             // look again for refs
	remove              // delete the objects
	tidy                // delete the marks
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
		case letGo:
			err = g.letGo(ctx, r)
		case confirm:
			err = g.confirm(ctx, r)
		case remove:
			err = g.remove(ctx, r)
		case tidy:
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
func (r *Release) next(err error, to step, pause time.Duration, g *Group) {
	if err == nil {
		r.at, r.due = to, g.time().Add(pause)
	}
}

func (g *Group) letGo(ctx context.Context, r *Release) error {
	if r.Hold != 0 {
		if err := g.Store.Delete(ctx, r.Upload.Ref(r.Hold)); err != nil {
			return err
		}
	}
	if r.Hold != 0 && g.isAlone() { // nobody else has a ref, or the next step finds it
		return g.mark(ctx, r)
	}
	there, err := g.list(ctx, r.Upload.scope())
	if err != nil {
		return err
	}
	u := there.of(r.Upload)
	switch {
	case slices.Contains(u.refs, r.Upload.Ref(r.Hold)): // the listing is older than the deletion of our ref
		r.next(nil, letGo, g.wait(), g)
		return nil
	case len(u.refs) > 0:
		return g.giveUp(ctx, r)
	case len(u.objects) == 0 && len(u.doomed) == 0:
		r.at = done
		return nil
	case len(u.objects) == 0: // an attempt ended here, we do not know when
		r.collect(there)
		r.next(nil, tidy, g.wait(), g)
		return nil
	}
	return g.mark(ctx, r)
}

// mark says in the store that this attempt is about to delete the upload.
func (g *Group) mark(ctx context.Context, r *Release) error {
	if r.attempt == 0 {
		r.attempt = g.random()
	}
	err := g.put(ctx, r.Upload.doomed(r.attempt))
	r.next(err, confirm, g.wait(), g)
	return err
}

func (g *Group) confirm(ctx context.Context, r *Release) error {
	there, err := g.list(ctx, r.Upload.scope())
	if err != nil {
		return err
	}
	u := there.of(r.Upload)
	marked := slices.ContainsFunc(u.doomed, func(o objstore.Info) bool { return o.Key == r.Upload.doomed(r.attempt) })
	switch {
	case len(u.refs) > 0:
		return g.giveUp(ctx, r)
	case !marked && len(u.objects) > 0: // the listing is older than our mark
		r.due = g.time().Add(g.wait())
		return nil
	}
	r.collect(there)
	r.at = remove
	return nil
}

// giveUp leaves the upload to those who need it.
func (g *Group) giveUp(ctx context.Context, r *Release) (err error) {
	if r.attempt != 0 {
		err = g.Store.Delete(ctx, r.Upload.doomed(r.attempt))
	}
	r.next(err, done, 0, g)
	return err
}

func (g *Group) remove(ctx context.Context, r *Release) error {
	err := g.delete(ctx, r.objects)
	r.Deleted = err == nil
	r.next(err, tidy, g.wait(), g)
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
func (r *Release) collect(there contents) {
	u := there.of(r.Upload)
	log := r.Upload.Log()
	r.objects = append(slices.DeleteFunc(slices.Clone(u.objects), func(key string) bool { return key == log }), log)
	r.garbage = nil
	var marked time.Time
	for _, o := range u.doomed {
		r.garbage = append(r.garbage, o.Key)
		if o.Key == r.Upload.doomed(r.attempt) {
			marked = o.Modified
		}
	}
	for _, c := range there.claims {
		if c.modified.Before(marked) {
			r.garbage = append(r.garbage, c.key)
		}
	}
}

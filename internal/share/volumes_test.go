package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/sim"
)

// rules say what volumes do in an exploration.
type rules struct {
	rounds  []int // how often each volume has the segment stored, and then deleted
	begun   []int // volumes that have it stored before the exploration begins, one after the other
	adopt   bool  // who finds nothing to adopt, but for those of begun, uploads nothing either
	crashes int   // in all
	claims  bool  // the store can put if absent. A claim's time is always over: nobody waits for another
	alone   []int // volumes that take themselves for the only one

	// Wrong ways, which lose data.
	headFirst     bool // the object is looked at before the marks of deletion
	oneMark       bool // all attempts have one mark of deletion
	markPerVolume bool // all attempts of a volume have one
	refPerVolume  bool // all needs of a volume have one ref
}

func (r rules) wrong() bool { return r.headFirst || r.oneMark || r.markPerVolume || r.refPerVolume }

// use is an upload and the hold of a volume on it.
type use struct {
	upload marker.UploadID
	hold   marker.HoldID
}

// phase is what a volume's uploader is at.
type phase int

const (
	looks   phase = iota
	adopts        // an intent names the use
	uploads       // an intent names the use
	has           // a record names the use
	rests
)

// replica is a volume in an exploration: what is on its disk, and what its daemon is at.
type replica struct {
	phase     phase
	left      int // rounds
	use       use
	except    []marker.UploadID
	calls     // of this phase
	deletions []deletion
	ids       uint64 // how many were made
	shape     []byte // see changed
	alone     bool
}

// deletion is a tombstone and what its daemon has done about it.
type deletion struct {
	r       Release
	attempt uint64
	calls   // of this step
}

// calls are those of a function that has not ended.
type calls struct {
	answers []answer
	next    string
}

// world is a store and all volumes.
type world struct {
	rules   *rules
	store   *sim.Store
	all     []replica
	crashes int
}

func newExplored(r rules) *world {
	begins := r
	begins.adopt = false
	w := &world{rules: &begins, store: sim.New(sim.Options{NoConditional: !r.claims}), crashes: r.crashes}
	for _, n := range r.rounds {
		w.all = append(w.all, replica{left: n})
	}
	for _, i := range r.alone {
		w.all[i].alone = true
	}
	for _, i := range r.begun {
		for begun := false; !begun || w.all[i].phase != has; begun = true {
			w.advance(i)
		}
	}
	w.rules.adopt = r.adopt
	return w
}

func (w *world) clone() *world {
	c := &world{rules: w.rules, store: w.store.Clone(), all: slices.Clone(w.all), crashes: w.crashes}
	for i := range c.all {
		c.all[i].deletions = slices.Clone(c.all[i].deletions)
	}
	return c
}

// lost names a record without its object.
func (w *world) lost() string {
	for i := range w.all {
		r := &w.all[i]
		if r.phase == has {
			if _, listed := w.store.Bytes(folder.Upload(r.use.upload).Log()); !listed {
				return fmt.Sprintf("volume %d has lost upload %x", i, uint64(r.use.upload))
			}
		}
	}
	return ""
}

// event is a call to the store, with what its volume does on its disk before and after it; or a crash.
type event struct {
	volume   int
	deletion int // -1: it is of the uploader
	call     string
	key      string
}

func (e event) String() string {
	who := "uploader"
	if e.deletion >= 0 {
		who = fmt.Sprint("deletion ", e.deletion)
	}
	return fmt.Sprintf("volume %d, %s: %s %s", e.volume, who, e.call, strings.TrimPrefix(e.key, string(folder)))
}

// left are the keys that nobody needs, but for claims: these may be too young to go with the object.
func (w *world) left() []string {
	return slices.DeleteFunc(w.store.Keys(), func(key string) bool { return strings.Contains(key, "/"+claimPrefix) })
}

// next makes all events that can come next happen, each in a copy of the world.
func (w *world) next(happened func(event, *world)) {
	only := w.apart()
	for i := range w.all {
		r := &w.all[i]
		if r.phase != rests && (only == "" || folder.Upload(r.use.upload) == only) {
			after := w.clone()
			t := after.advance(i)
			after.all[i].changed()
			happened(event{i, -1, t.taken, t.key}, after)
		}
		for n := range r.deletions {
			if only != "" && r.deletions[n].r.Upload != only {
				continue
			}
			after := w.clone()
			t := after.delete(i, n)
			after.all[i].changed()
			happened(event{i, n, t.taken, t.key}, after)
		}
		if w.crashes > 0 && (len(r.answers) > 0 || r.phase == adopts || r.phase == uploads || len(r.deletions) > 0) {
			after := w.clone()
			after.crash(i)
			after.all[i].changed()
			happened(event{i, -1, "crash", ""}, after)
		}
	}
}

// apart returns an upload whose users can come to their end before all others go on, because nobody of these will ever look at it. That leaves out no order that
// matters: what happens to one upload then does not change what happens to another. "": there is none.
func (w *world) apart() (one Stem) {
	if w.crashes > 0 {
		return ""
	}
	for i := range w.all {
		r := &w.all[i]
		switch {
		case r.phase == rests:
		case r.left > 1 || r.phase != has && r.phase != uploads:
			return ""
		default:
			one = folder.Upload(r.use.upload)
		}
		if len(r.deletions) > 0 {
			one = r.deletions[0].r.Upload
		}
	}
	return one
}

// id makes one that nobody else has.
func (w *world) id(i int) uint64 {
	w.all[i].ids++
	return uint64(i+1)<<8 | w.all[i].ids
}

// bury makes a tombstone of what an intent or a record names.
func (w *world) bury(i int) {
	r := &w.all[i]
	r.deletions = append(r.deletions, w.deletion(i, Release{Upload: folder.Upload(r.use.upload), RefID: r.use.hold}))
	r.use = use{}
}

func (w *world) deletion(i int, r Release) deletion {
	d := deletion{r: r, attempt: w.id(i)}
	switch {
	case w.rules.oneMark:
		d.attempt = 1
	case w.rules.markPerVolume:
		d.attempt = uint64(i + 1)
	}
	return d
}

// crash ends a volume's daemon, and starts another one.
func (w *world) crash(i int) {
	w.crashes--
	r := &w.all[i]
	r.calls, r.except = calls{}, nil
	if r.phase == adopts || r.phase == uploads {
		w.bury(i)
		r.phase = looks
	}
	for n, d := range r.deletions {
		r.deletions[n] = w.deletion(i, Release{Upload: d.r.Upload, RefID: d.r.RefID})
	}
}

// group is a volume's, with a store that takes one more call.
func (w *world) group(i int, answers []answer, attempt uint64) (*Group, *turn) {
	t := &turn{store: w.store, answers: answers}
	g := &Group{Store: t, NoClaims: !w.rules.claims, newID: func() uint64 { return attempt }, now: func() time.Time { return time.Unix(1, 0) }}
	g.clock = clock{store: time.Now().Add(24 * time.Hour), own: g.now()}
	if w.all[i].alone {
		g.aloneSince = time.Unix(0, 0).Add(-aloneAfter)
	}
	return g, t
}

// advance takes the next step of a volume's uploader.
func (w *world) advance(i int) *turn {
	r := &w.all[i]
	if r.phase == has { // the broker deletes the segment
		w.bury(i)
		if r.left--; r.left == 0 {
			r.phase = rests
			return w.delete(i, len(r.deletions)-1)
		}
		r.phase = looks
	}
	g, t := w.group(i, r.answers, 0)
	now := time.Unix(0, 0)
	g.now = func() time.Time { now = now.Add(DefaultWait); return now } // nobody waits for a listing that will not change
	var found marker.UploadID
	var err error
	s := folder.Upload(r.use.upload)
	switch r.phase {
	case looks:
		found, err = g.FindOrClaim(context.Background(), folder, fits, r.except...)
	case adopts:
		if w.rules.headFirst {
			err = adoptLookingFirst(g, s, r.use.hold)
		} else {
			_, err = g.Adopt(context.Background(), s, r.use.hold, mismatch)
		}
	case uploads:
		v := volume{Group: g}
		err = v.uploadAs(context.Background(), s, r.use.hold, false)
	}
	if r.calls = (calls{t.answers, t.parked}); t.parked != "" {
		return t
	}
	r.calls = calls{}
	w.decide(i, found, err)
	return t
}

// decide does what follows a phase of the uploader.
func (w *world) decide(i int, found marker.UploadID, err error) {
	r := &w.all[i]
	switch {
	case errors.Is(err, ErrClaimed): // looks again
	case r.phase == looks && found == 0 && w.rules.adopt:
		r.phase = rests
	case r.phase == looks:
		refID := marker.HoldID(w.id(i))
		if w.rules.refPerVolume {
			refID = marker.HoldID(i + 1)
		}
		r.phase, r.use = adopts, use{found, refID}
		if found == 0 {
			r.phase, r.use.upload = uploads, marker.UploadID(w.id(i))
		}
	case err != nil:
		r.except = append(slices.Clip(r.except), r.use.upload)
		w.bury(i)
		r.phase = looks
	default:
		r.phase, r.except = has, nil
	}
}

// delete takes the next step of a deletion.
func (w *world) delete(i, n int) *turn {
	d := &w.all[i].deletions[n]
	g, t := w.group(i, d.answers, d.attempt)
	r := d.r
	again, err := g.Release(context.Background(), &r)
	switch d.calls = (calls{t.answers, t.parked}); {
	case t.parked != "":
	case err != nil:
		panic(err) // no call fails here
	case again.IsZero():
		w.all[i].deletions = slices.Delete(w.all[i].deletions, n, n+1)
	default: // the time comes at once
		r.due = time.Time{}
		d.r, d.calls = r, calls{}
	}
	return t
}

// adoptLookingFirst is Group.Adopt in the wrong order.
func adoptLookingFirst(g *Group, s Stem, refID marker.HoldID) error {
	ctx := context.Background()
	if err := g.put(ctx, s.Ref(refID)); err != nil {
		return err
	}
	if _, err := g.Store.Head(ctx, s.Log()); err != nil {
		return errors.Join(ErrNotAdoptable, err)
	}
	c, err := g.list(ctx, string(s)+".")
	if err == nil && len(c.of(s).notices) > 0 {
		err = ErrNotAdoptable
	}
	return err
}

var _ objstore.Store = (*turn)(nil)

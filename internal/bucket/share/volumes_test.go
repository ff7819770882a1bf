package share

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
)

// rules configures the behavior of the volumes in an exploration.
type rules struct {
	rounds  []int // how often each volume stores and then deletes the segment
	begun   []int // volumes that store it, one after the other, before the exploration begins
	adopt   bool  // only the volumes in begun upload; the others only adopt
	crashes int   // total number of crashes
	claims  bool  // the store has conditional writes; claims expire at once, so no volume waits
	alone   []int // volumes that believe that they are alone
	full    bool  // the store refuses all deletion notices, but accepts everything else

	// These protocol variants lose data.
	headFirst     bool // check the object before the deletion notices
	oneMark       bool // all attempts use the same deletion notice
	markPerVolume bool // all attempts of a volume use the same deletion notice
	refPerVolume  bool // all markers of a volume use the same reference
	noSidecar     bool // adopt an upload that has no sidecar object
}

func (r rules) wrong() bool {
	return r.headFirst || r.oneMark || r.markPerVolume || r.refPerVolume || r.noSidecar
}

// use is an upload together with a volume's reference to it.
type use struct {
	upload marker.UploadID
	refID  marker.RefID
}

// phase is the state of a volume's uploader.
type phase int

const (
	looks   phase = iota
	adopts        // an intent refers to the use
	uploads       // an intent refers to the use
	has           // a marker refers to the use
	rests
)

// replica is a volume in an exploration, with the state of its disk and of its daemon.
type replica struct {
	phase     phase
	left      int // remaining rounds
	use       use
	except    []marker.UploadID
	calls     // of this phase
	deletions []deletion
	ids       uint64 // number of ids generated
	shape     []byte // see changed
	alone     bool
}

// deletion is a tombstone together with the daemon's progress on it.
type deletion struct {
	r       Release
	attempt uint64
	calls   // of this step
}

// calls records the store calls of a function that has not returned yet.
type calls struct {
	responses []response
	next      string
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

// lost describes a marker whose object is missing.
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

// event is a crash, or a store call together with the disk operations before and after it.
type event struct {
	volume   int
	deletion int // -1 for an event of the uploader
	call     string
	key      string
}

func (e event) String() string {
	role := "uploader"
	if e.deletion >= 0 {
		role = fmt.Sprint("deletion ", e.deletion)
	}
	return fmt.Sprintf("volume %d, %s: %s %s", e.volume, role, e.call, strings.TrimPrefix(e.key, string(folder)))
}

// left returns the keys that no volume needs. It ignores claims, which may be too recent to be
// deleted with the object.
func (w *world) left() []string {
	return slices.DeleteFunc(w.store.Keys(), func(key string) bool { return strings.Contains(key, "/"+bucket.ClaimPrefix) })
}

// next applies each possible next event to its own copy of the world.
func (w *world) next(happened func(event, *world)) {
	only := w.independentUpload()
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
		if w.crashes > 0 && (len(r.responses) > 0 || r.phase == adopts || r.phase == uploads || len(r.deletions) > 0) {
			after := w.clone()
			after.crash(i)
			after.all[i].changed()
			happened(event{i, -1, "crash", ""}, after)
		}
	}
}

// independentUpload returns an upload whose users can run to completion before all other volumes continue,
// because no other volume will ever access it. This skips no relevant interleaving, because events
// of one upload then do not affect another upload. It returns "" if there is no such upload.
func (w *world) independentUpload() (one bucket.Stem) {
	if w.crashes > 0 {
		return ""
	}
	for i := range w.all {
		r := &w.all[i]
		switch {
		case r.phase == rests:
		case r.left > 1 || (r.phase != has && r.phase != uploads):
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

// id returns a new unique id.
func (w *world) id(i int) uint64 {
	w.all[i].ids++
	return uint64(i+1)<<8 | w.all[i].ids
}

// writeTombstone turns an intent or a marker into a tombstone.
func (w *world) writeTombstone(i int) {
	r := &w.all[i]
	r.deletions = append(r.deletions, w.deletion(i, Release{Upload: folder.Upload(r.use.upload), RefID: r.use.refID}))
	r.use = use{}
}

func (w *world) deletion(i int, r Release) deletion {
	r.HasSidecar = w.rules.full
	d := deletion{r: r, attempt: w.id(i)}
	switch {
	case w.rules.oneMark:
		d.attempt = 1
	case w.rules.markPerVolume:
		d.attempt = uint64(i + 1)
	}
	return d
}

// crash kills and restarts a volume's daemon.
func (w *world) crash(i int) {
	w.crashes--
	r := &w.all[i]
	r.calls, r.except = calls{}, nil
	if r.phase == adopts || r.phase == uploads {
		w.writeTombstone(i)
		r.phase = looks
	}
	for n, d := range r.deletions {
		r.deletions[n] = w.deletion(i, Release{Upload: d.r.Upload, RefID: d.r.RefID})
	}
}

// group returns a volume's Group, with a store that executes one more call.
func (w *world) group(i int, responses []response, attempt uint64) (*Group, *turn) {
	t := &turn{store: w.store, responses: responses, full: w.rules.full}
	g := &Group{Store: bucket.Plain(t), NoClaims: !w.rules.claims, newID: func() uint64 { return attempt }, now: func() time.Time { return time.Unix(1, 0) }}
	g.Clock = clock.New(clock.Process())
	g.Clock.CompareWithStore(time.Now().Add(24*time.Hour), 0)
	if w.all[i].alone {
		g.aloneSince = time.Unix(0, 0).Add(-aloneAfter)
	}
	return g, t
}

// advance takes the next step of a volume's uploader.
func (w *world) advance(i int) *turn {
	r := &w.all[i]
	if r.phase == has { // the broker deletes the segment
		w.writeTombstone(i)
		r.left--
		if r.left == 0 {
			r.phase = rests
			return w.delete(i, len(r.deletions)-1)
		}
		r.phase = looks
	}
	g, t := w.group(i, r.responses, 0)
	now := time.Unix(0, 0)
	// do not wait for a listing that will not change
	g.now = func() time.Time { now = now.Add(DefaultWait); return now }
	var found marker.UploadID
	var err error
	s := folder.Upload(r.use.upload)
	switch r.phase {
	case looks:
		found, err = g.FindOrClaim(context.Background(), folder, r.except...)
	case adopts:
		if w.rules.headFirst {
			err = adoptListingFirst(g, s, r.use.refID)
		} else {
			var adopted Adopted
			adopted, err = g.Adopt(context.Background(), s, r.use.refID, mismatch)
			if err == nil && w.rules.full && adopted.Sidecar < 0 && !w.rules.noSidecar {
				err = ErrNotAdoptable
			}
		}
	case uploads:
		v := volume{Group: g}
		err = v.uploadAs(context.Background(), s, r.use.refID, w.rules.full)
	}
	r.calls = (calls{t.responses, t.parked})
	if t.parked != "" {
		return t
	}
	r.calls = calls{}
	w.decide(i, found, err)
	return t
}

// decide moves the uploader to its next phase.
func (w *world) decide(i int, found marker.UploadID, err error) {
	r := &w.all[i]
	switch {
	case errors.Is(err, ErrClaimed): // retry
	case r.phase == looks && found == 0 && w.rules.adopt:
		r.phase = rests
	case r.phase == looks:
		refID := marker.RefID(w.id(i))
		if w.rules.refPerVolume {
			refID = marker.RefID(i + 1)
		}
		r.phase, r.use = adopts, use{found, refID}
		if found == 0 {
			r.phase, r.use.upload = uploads, marker.UploadID(w.id(i))
		}
	case err != nil:
		r.except = append(slices.Clip(r.except), r.use.upload)
		w.writeTombstone(i)
		r.phase = looks
	default:
		r.phase, r.except = has, nil
	}
}

// delete takes the next step of a deletion.
func (w *world) delete(i, n int) *turn {
	d := &w.all[i].deletions[n]
	g, t := w.group(i, d.responses, d.attempt)
	r := d.r
	again, err := g.Release(context.Background(), &r)
	d.calls = (calls{t.responses, t.parked})
	switch {
	case t.parked != "":
	case err != nil:
		panic(err) // no call fails here
	case again.IsZero():
		w.all[i].deletions = slices.Delete(w.all[i].deletions, n, n+1)
	default: // skip the wait
		r.due = time.Time{}
		d.r, d.calls = r, calls{}
	}
	return t
}

// adoptListingFirst is Group.Adopt in the wrong order.
func adoptListingFirst(g *Group, s bucket.Stem, refID marker.RefID) error {
	ctx := context.Background()
	if err := g.put(ctx, s.Ref(refID)); err != nil {
		return err
	}
	if _, err := g.Store.Head(ctx, s.Log()); err != nil {
		return errors.Join(ErrNotAdoptable, err)
	}
	c, err := g.list(ctx, string(s)+".")
	if err == nil && c.of(s).Has(bucket.KindDeletionNotice) {
		err = ErrNotAdoptable
	}
	return err
}

var _ objstore.Store = (*turn)(nil)

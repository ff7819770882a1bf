package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Volume is the interface through which a pass reads and changes a volume's state. An
// implementation holds no lock for longer than it needs for one partition.
type Volume interface {
	// Registry returns the location of each incarnation's objects.
	Registry() map[marker.Incarnation]bucket.Registration
	// Named returns the markers of an incarnation, sorted by base offset and upload id.
	Named(inc marker.Incarnation) []bucket.KnownMarker
	// TombstoneOrphans writes tombstones for the uploads that nothing refers to and that are older
	// than before, by the store's clock.
	TombstoneOrphans(ctx context.Context, all []bucket.Upload, before time.Time) (bucket.OrphanResult, error)
	// DiscardUpload schedules another upload of a segment whose object is lost. It returns false if
	// the segment has no intact local copy.
	DiscardUpload(rec marker.Marker) (bool, error)
}

// Options configures a pass.
type Options struct {
	Store  objstore.Store
	Volume Volume
	Prefix string   // of all keys
	Dirs   []string // the volume's key directories, in ascending order
	Owner  string   // a key that is known to exist, so the listing must include it
	Shared *Shared  // nil if the volume shares nothing

	DeleteOrphans bool          // delete orphans
	MinAge        time.Duration // of an orphan, by the store's clock and by Clock
	Clock         *clock.Clock  // may be nil
	Verify        bool          // count missing objects
	RequestBudget int           // approximate limit on the requests of one pass

	Log *slog.Logger
}

// Result is the outcome of a pass.
type Result struct {
	At       string // keys up to here have been compared
	Complete bool   // no keys remain
	Requests int    // to the store
	Objects  int    // listed

	Orphans   bucket.OrphanResult
	Missing   int64  // segments that are neither in the store nor local
	First     string // path of one missing segment
	Reuploads int    // segments that are uploaded again because their object is lost

	Released            int  // calls of [Shared.Release]
	StaleReferences     int  // deleted
	ReferencesPostponed bool // see [ErrPostponed]

	SharedBytes int64 // of the volume's shared segments
	SharedPart  int64 // like SharedBytes, with each size divided by its number of references
}

// maxOrphans limits the orphans that one pass collects. The rest is left to the next pass.
const maxOrphans = 10_000

// pass is the state of a running pass.
type pass struct {
	Options
	Result
	registry     map[marker.Incarnation]bucket.Registration
	sawOwner     bool // the listing included Owner
	orphans      []bucket.Upload
	unreferenced []bucket.Upload // orphans that are shared or have a deletion notice
	missingRefs  []missingRef
	stale        staleSearch
	refIDs       map[marker.RefID]bool
	lost         []bucket.KnownMarker // markers of the current part whose objects the listing lacks
	lostPart     part                 // the part that lost belongs to
	rechecked    bool                 // confirm has processed at least one part

	counted       *objstore.Counting // the same as Options.Store
	otherRequests int                // those that the volume has sent for the pass
}

// requests returns the number of requests that the pass has caused so far.
func (p *pass) requests() int { return p.counted.Requests() + p.otherRequests }

// Run runs one pass, which compares the store with the markers, starting after the key at. After an
// error, the findings of the pass are discarded and Result.At equals at.
func Run(ctx context.Context, o Options, at string) (Result, error) {
	p := &pass{Options: o, registry: o.Volume.Registry()}
	p.counted = &objstore.Counting{Store: o.Store}
	p.Store = p.counted
	p.At = at

	err := p.run(ctx)
	p.Requests = p.requests()
	if err != nil {
		return Result{At: at, Requests: p.Requests, Objects: p.Objects, Reuploads: p.Reuploads}, err
	}
	return p.Result, nil
}

func (p *pass) run(ctx context.Context) error {
	from := p.At
	p.Complete = true
	for _, dir := range p.directories() {
		if p.At >= dir.name+prefixEnd {
			continue
		}
		if err := p.directory(ctx, dir); errors.Is(err, errBudget) {
			p.Complete = false
			break
		} else if err != nil {
			return err
		}
	}
	if err := p.confirm(ctx); err != nil {
		return err
	}
	if from < p.Owner && p.Owner < p.At && !p.sawOwner {
		return fmt.Errorf("%w: the listing lacks %s", objstore.ErrListing, p.Owner)
	}
	return p.collectGarbage(ctx)
}

// directory is a key directory. The objects in a shared directory belong to several volumes.
type directory struct {
	name   string // without a trailing slash
	shared bool
}

// directories returns all directories that the pass compares, in key order.
func (p *pass) directories() (all []directory) {
	for _, dir := range p.Dirs {
		all = append(all, directory{name: dir})
	}
	if p.Shared != nil {
		for _, dir := range p.Shared.Dirs {
			all = append(all, directory{dir, true})
		}
	}
	slices.SortFunc(all, func(a, b directory) int { return cmp.Compare(a.name+"/", b.name+"/") })
	return all
}

// exhausted reports whether the pass has reached its limit on requests or on orphans.
func (p *pass) exhausted() bool {
	return p.requests() >= p.RequestBudget || len(p.orphans)+len(p.unreferenced) >= maxOrphans
}

// errBudget reports that work remains but the request budget is used up.
var errBudget = errors.New("the request budget is used up")

// directory compares one key directory.
func (p *pass) directory(ctx context.Context, dir directory) error {
	p.At = max(p.At, dir.name+"/")
	list := bucket.PagerBelow(p.Store, dir.name)
	list.After = p.At
	list.BeforeRequest = func() error {
		if p.exhausted() {
			return errBudget
		}
		return nil
	}
	recs := markersAfter(p.Volume, p.registry, dir, p.At)
	wanted := p.scopeOf(dir)
	for listed, err := range list.Uploads(ctx) {
		if err != nil {
			return err
		}
		p.Objects += len(listed.Objects)
		first := listed.Objects[0].Key
		p.sawOwner = p.sawOwner || first == p.Owner
		if err := p.markersBefore(ctx, recs, first); err != nil {
			return err
		}

		wanted = wanted.from(first)
		if len(wanted) == 0 {
			break
		}
		if next := wanted[0]; first < next { // skip the partitions of other volumes
			list.After = max(list.After, next)
			p.At = next
			continue
		}

		u, ok := dir.parse(listed)
		if !ok {
			p.At = listed.Objects[len(listed.Objects)-1].Key
			continue
		}
		if err := p.upload(ctx, recs, u, listed, dir.shared); err != nil {
			return err
		}
		p.At = u.Stem() + prefixEnd
	}
	if err := p.markersBefore(ctx, recs, dir.name+prefixEnd); err != nil {
		return err
	}
	p.At = dir.name + prefixEnd
	return nil
}

// markersBefore consumes the markers whose objects all sort before key, and notes that the listing
// lacks those objects.
func (p *pass) markersBefore(ctx context.Context, recs *markerIter, key string) error {
	for {
		next, ok := recs.stem()
		if !ok || next+prefixEnd > key {
			return nil
		}
		if err := p.noteAbsent(ctx, recs); err != nil {
			return err
		}
		recs.advance()
		p.At = next + prefixEnd
	}
}

// upload compares a listed upload with the markers that refer to it, if there are any.
func (p *pass) upload(ctx context.Context, recs *markerIter, u bucket.Upload, listed bucket.ListedUpload, shared bool) error {
	if shared && listed.Has(bucket.KindBad) {
		p.Shared.suspect(path.Dir(u.Prefix))
	}
	if shared && p.Shared.Stale != nil {
		if err := p.findStale(ctx, recs, u, listed.All(bucket.KindRef)); err != nil {
			return err
		}
	}
	if next, ok := recs.stem(); !ok || next != u.Stem() {
		p.noteOrphan(u, listed, shared)
		return nil
	}
	if shared {
		p.checkRefs(recs, listed.All(bucket.KindRef))
	}
	if !hasObjects(u, remote.Of(recs.current.reg, recs.named[0].Marker).Objects()) {
		if err := p.noteAbsent(ctx, recs); err != nil {
			return err
		}
	}
	recs.advance()
	return nil
}

// noteAbsent notes that the listing lacks objects of the next upload. All such uploads of one
// partition are confirmed together.
func (p *pass) noteAbsent(ctx context.Context, recs *markerIter) error {
	if recs.current.key != p.lostPart.key {
		if err := p.confirm(ctx); err != nil {
			return err
		}
		if p.exhausted() && p.rechecked { // each pass advances by at least one partition
			return errBudget
		}
		p.lostPart = recs.current
	}
	p.lost = append(p.lost, recs.next()...)
	return nil
}

// collectGarbage repairs the references, and then schedules the deletion of the orphans.
func (p *pass) collectGarbage(ctx context.Context) error {
	if err := p.restoreRefs(ctx); err != nil {
		return err
	}
	if err := p.deleteStale(ctx); err != nil {
		return err
	}
	if len(p.orphans)+len(p.unreferenced) == 0 {
		return nil
	}
	now, err := objstore.Clock(ctx, p.Store, p.Prefix)
	if err != nil {
		return fmt.Errorf("read the store's clock: %w", err)
	}
	now = clock.NotAfter(now, p.Clock.Earliest())

	if len(p.orphans) > 0 {
		p.otherRequests += 2 // made by TombstoneOrphans
		p.Orphans, err = p.Volume.TombstoneOrphans(ctx, p.orphans, now.Add(-p.MinAge))
		if err != nil {
			return err
		}
	}
	return p.release(ctx, now.Add(-p.MinAge))
}

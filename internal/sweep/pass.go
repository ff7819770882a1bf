package sweep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/remote"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// Volume is what a pass asks and tells the catalog. It holds no lock for longer than one partition takes.
type Volume interface {
	// Registry returns where the objects of each incarnation are.
	Registry() map[marker.Incarnation]source.Registration
	// Named returns the records of an incarnation, by start offset and upload.
	Named(inc marker.Incarnation) []source.Named
	// BuryOrphans has the uploads deleted that are older than before, by the store's clock, if nothing names them.
	BuryOrphans(ctx context.Context, all []source.Upload, before time.Time) (source.Buried, error)
	// GiveUpObject has a segment uploaded anew whose object is lost. It returns false if its own file has not its bytes.
	GiveUpObject(rec marker.Record) (bool, error)
}

// Options say what a pass does.
type Options struct {
	Store  objstore.Store
	Volume Volume
	Prefix string   // of all keys
	Dirs   []string // directories of keys that are the volume's, ascending
	Owner  string   // a key that is there: the listing must have it
	Shared *Shared  // nil: the volume shares nothing

	Sweep         bool          // orphans are deleted
	MinAge        time.Duration // of an orphan, by the store's clock
	Verify        bool          // missing objects are counted
	RequestBudget int           // about how many requests a pass may make

	Log *slog.Logger
}

// Result is what a pass has done.
type Result struct {
	At       string // keys up to here are compared
	Complete bool   // there are no others
	Requests int    // to the store
	Objects  int    // listed

	Orphans   source.Buried
	Missing   int64  // segments whose bytes are neither in the store nor here
	First     string // one of them, as a path
	Reuploads int    // segments whose object is lost, and which are uploaded again

	SharedBytes int64 // of the volume's shared segments
	SharedPart  int64 // the same, divided among all volumes that need each of them
}

// maxOrphans is how many orphans a pass takes. More are left to the next one.
const maxOrphans = 10_000

// pass is one under way.
type pass struct {
	Options
	Result
	registry     map[marker.Incarnation]source.Registration
	sawOwner     bool // the listing had Owner
	orphans      []source.Upload
	unreferenced []source.Upload // that nobody holds, of several volumes or marked by one of them
	missingRefs  []missingRef
	refIDs       map[marker.HoldID]bool
	lost         []source.Named // lostPart the partition that is being compared
	lostPart     part           // that partition
	rechecked    bool           // something was looked for again
}

// Run compares store and records from behind the key at. After an error nothing that it found counts, and At is what it was.
func Run(ctx context.Context, o Options, at string) (Result, error) {
	p := &pass{Options: o, registry: o.Volume.Registry()}
	p.Store = &countingStore{o.Store, &p.Requests}
	p.At = at
	err := p.run(ctx)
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

// directory is a directory of keys. What lies in a shared one belongs to several volumes.
type directory struct {
	name   string // without a slash at the end
	shared bool
}

// directories are all that the pass compares, in the order of their keys.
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

// exhausted reports whether no further request may be made.
func (p *pass) exhausted() bool {
	return p.Requests >= p.RequestBudget || len(p.orphans)+len(p.unreferenced) >= maxOrphans
}

// directory compares one directory of keys.
func (p *pass) directory(ctx context.Context, dir directory) error {
	p.At = max(p.At, dir.name+"/")
	list := &listing{store: p.Store, dir: dir, after: p.At, exhausted: p.exhausted, seen: p.countKey}
	recs := markersAfter(p.Volume, p.registry, dir, p.At)
	for {
		u, ok, err := list.read(ctx)
		if errors.Is(err, errBudget) && list.next.Name == "" && list.after > p.At {
			p.At = list.after // there are no uploads up to here
		}
		if err != nil {
			return err
		}
		stem := dir.name + prefixEnd
		if ok {
			stem = u.Stem()
		}
		if err := p.markersBefore(ctx, recs, stem); err != nil {
			return err
		}
		if !ok {
			p.At = dir.name + prefixEnd
			return nil
		}
		if err := p.upload(ctx, recs, u, dir.shared); err != nil {
			return err
		}
		p.At = stem + prefixEnd
	}
}

func (p *pass) countKey(key string) {
	p.Objects++
	p.sawOwner = p.sawOwner || key == p.Owner
}

// markersBefore notes the records that come before a stem: the listing has nothing of them.
func (p *pass) markersBefore(ctx context.Context, recs *markerIter, stem string) error {
	for {
		next, ok := recs.stem()
		if !ok || next >= stem {
			return nil
		}
		if err := p.noteAbsent(ctx, recs); err != nil {
			return err
		}
		recs.advance()
		p.At = next + prefixEnd
	}
}

// upload compares an upload with the record that names it.
func (p *pass) upload(ctx context.Context, recs *markerIter, u source.Upload, shared bool) error {
	if next, ok := recs.stem(); !ok || next != u.Stem() {
		p.noteOrphan(u, shared)
		return nil
	}
	if shared {
		p.checkRef(recs, u)
	}
	if !hasObjects(u, remote.Of(recs.current.reg, recs.named[0].Record).Objects()) {
		if err := p.noteAbsent(ctx, recs); err != nil {
			return err
		}
	}
	recs.advance()
	return nil
}

// noteAbsent notes that the listing lacks objects of the next record. Those of one partition are looked for together.
func (p *pass) noteAbsent(ctx context.Context, recs *markerIter) error {
	if recs.current.key != p.lostPart.key {
		if err := p.confirm(ctx); err != nil {
			return err
		}
		if p.exhausted() && p.rechecked { // each pass gets on by a partition at least
			return errBudget
		}
		p.lostPart = recs.current
	}
	p.lost = append(p.lost, recs.named[0])
	return nil
}

// collectGarbage has the orphans deleted.
func (p *pass) collectGarbage(ctx context.Context) error {
	if err := p.restoreRefs(ctx); err != nil {
		return err
	}
	if len(p.orphans)+len(p.unreferenced) == 0 {
		return nil
	}
	now, err := objstore.Clock(ctx, p.Store, p.Prefix)
	if err != nil {
		return fmt.Errorf("read the store's clock: %w", err)
	}
	if len(p.orphans) > 0 {
		p.Requests += 2 // of BuryOrphans
		if p.Orphans, err = p.Volume.BuryOrphans(ctx, p.orphans, now.Add(-p.MinAge)); err != nil {
			return err
		}
	}
	return p.release(ctx, now.Add(-p.MinAge))
}

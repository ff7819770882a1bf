package segments

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/base/sys"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/internal/store/share"
	"github.com/tierfs/tierfs/marker"
)

// Held is a set of markers whose shared objects the volume references, but that no segment has yet
// because the partition's directory is still being built. The caller must call Named or Abort.
type Held struct {
	// Records are the given markers, with this volume's references.
	Records []marker.Record

	v *Volume

	mu     sync.Mutex      // guards copies
	copies []marker.Record // the intents of the segments that are copied into the store
}

// maxAdoptions is the number of objects that are adopted in parallel.
const maxAdoptions = 32

// Hold takes a reference on each shared object of the given markers. The registry must have their
// incarnations, with the location of the shared objects. Markers of private objects stay unchanged.
// After an error, no reference is kept.
func (v *Volume) Hold(ctx context.Context, records []marker.Record) (*Held, error) {
	h := &Held{Records: slices.Clone(records), v: v}
	for i, rec := range h.Records {
		if rec.Shared() {
			h.Records[i].Hold = marker.NewHoldID()
		}
		if rec.Encoding != remote.Plain {
			if err := v.format.require(backing.EncodedFormat); err != nil {
				return nil, err
			}
		}
	}
	if len(h.shared()) == 0 {
		return h, nil
	}
	if err := v.format.require(backing.SharedFormat); err != nil {
		return nil, err
	}
	if err := v.step("hold:intents", func() error { return writeMarkers(&v.seeder.syncs, v.dirs.intents, h.shared()) }); err != nil {
		return nil, errors.Join(err, h.Abort())
	}
	if err := h.adopt(ctx); err != nil {
		return nil, errors.Join(err, h.Abort())
	}
	return h, nil
}

func (h *Held) shared() []marker.Record {
	return slices.DeleteFunc(slices.Clone(h.Records), func(rec marker.Record) bool { return !rec.Shared() })
}

// adopt writes the references to the store, in parallel. If some objects cannot be adopted, it fails
// with a [share.NotAdoptableError] that names all of them.
func (h *Held) adopt(ctx context.Context) error {
	var mu sync.Mutex
	rejected := share.NotAdoptableError{}
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(maxAdoptions)
	return h.v.point("hold:adopt", func() error {
		for _, rec := range h.shared() {
			g.Go(func() error {
				err := h.adoptOne(groupCtx, rec)
				if !errors.Is(err, share.ErrNotAdoptable) {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				rejected[rec.UploadID] = err
				return nil
			})
		}
		if err := g.Wait(); err != nil || len(rejected) == 0 {
			return err
		}
		return rejected
	})
}

func (h *Held) adoptOne(ctx context.Context, rec marker.Record) error {
	reg, err := h.v.registry.Lookup(rec)
	if err != nil {
		return err
	}
	return remote.Of(reg, rec).Adopt(ctx, h.v.group)
}

// Named removes the intents. The caller has durably written all markers.
func (h *Held) Named() error {
	intents := append(h.shared(), h.copies...)
	if len(intents) == 0 {
		return nil
	}
	return h.v.step("hold:intents-gone", func() error {
		for _, rec := range intents {
			if err := ignoreENOENT(sys.Unlink(h.v.dirs.intents, backing.UploadFile(rec), 0)); err != nil {
				return err
			}
		}
		return durable.SyncDir(h.v.dirs.intents)
	})
}

// Abort releases all references after the grace period.
func (h *Held) Abort() error {
	var errs []error
	for _, rec := range append(h.shared(), h.copies...) {
		errs = append(errs, h.abandon(rec))
	}
	return errors.Join(errs...)
}

// abandon turns an intent into a tombstone, if the intent exists.
func (h *Held) abandon(rec marker.Record) error {
	return ignoreENOENT(h.v.deletions.MoveMarker("hold:abort", h.v.dirs.intents, backing.UploadFile(rec), rec))
}

// intend durably writes the intent of one more marker. It may be called in parallel.
func (h *Held) intend(rec marker.Record) error {
	if err := h.v.format.require(backing.RequiredFormat(rec)); err != nil {
		return err
	}
	h.mu.Lock()
	h.copies = append(h.copies, rec)
	h.mu.Unlock()
	return h.v.step("plant:copy-intent", func() error { return marker.Write(h.v.dirs.intents, backing.UploadFile(rec), rec) })
}

// GiveBack releases, after the grace period, references that the volume took before it was restored.
func (v *Volume) GiveBack(records []marker.Record) error {
	shared := slices.DeleteFunc(slices.Clone(records), func(rec marker.Record) bool { return !rec.Shared() })
	if len(shared) == 0 {
		return nil
	}
	if err := v.step("hold:tombstones", func() error { return writeMarkers(&v.seeder.syncs, v.dirs.tombstones, shared) }); err != nil {
		return err
	}
	for _, rec := range shared {
		v.deletions.Add(rec)
	}
	return nil
}

// writeMarkers writes a file for each marker into a directory of .tierfs, and syncs only once.
func writeMarkers(syncs *groupSync, dir int, records []marker.Record) error {
	flush := syncs.begin()
	for _, rec := range records {
		if err := writeMarkerUnsynced(dir, backing.UploadFile(rec), rec); err != nil {
			return err
		}
	}
	return flush()
}

func writeMarkerUnsynced(dir int, name string, rec marker.Record) error {
	fd, err := sys.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	content := rec.Marshal()
	_, err = sys.Writer(fd).WriteAt(content[:], 0)
	return errors.Join(sys.PathError("write", name, err), sys.PathError("close", name, unix.Close(fd)))
}

// Register durably adds an incarnation to the registry.
func (v *Volume) Register(inc marker.Incarnation, reg storefmt.Registration) error {
	if err := v.format.require(backing.RegistrationFormat(reg)); err != nil {
		return err
	}
	v.registry.Lock() // keeps Put from recreating an entry that is being removed
	defer v.registry.Unlock()
	return v.registry.Put("hold:registry", inc, reg)
}

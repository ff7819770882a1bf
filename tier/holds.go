package tier

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/durable"
	"github.com/tierfs/tierfs/internal/share"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/marker"
)

// Held has records of which the volume holds the shared objects, while no marker names them yet: those of a partition's directory that is
// being made. It ends with Named or Abort.
type Held struct {
	// Records are those that were given, with holds of this volume.
	Records []marker.Record

	v *Volume
}

// holders is how many objects are asked for at once.
const holders = 32

// Hold makes the shared objects among those of some records this volume's, by a hold of its own for each. The registry must have their incarnations,
// and say where the shared objects are. Records of objects that are not shared stay as they are. After an error nothing is held.
func (v *Volume) Hold(ctx context.Context, records []marker.Record) (*Held, error) {
	h := &Held{Records: slices.Clone(records), v: v}
	for i := range h.Records {
		if h.Records[i].Shared() {
			h.Records[i].Hold = marker.NewHoldID()
		}
	}
	if len(h.shared()) == 0 {
		return h, nil
	}
	if err := v.format.require(source.SharedForm); err != nil {
		return nil, err
	}
	if err := v.writeRecords("hold:intents", v.dirs.intents, h.shared()); err != nil {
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

// adopt asks the store for all objects, several at once. If some cannot be adopted, it fails with a
// [share.Unfit] that names all of them.
func (h *Held) adopt(ctx context.Context) error {
	var mu sync.Mutex
	unfit := share.Unfit{}
	g, asking := errgroup.WithContext(ctx)
	g.SetLimit(holders)
	return h.v.point("hold:adopt", func() error {
		for _, rec := range h.shared() {
			g.Go(func() error {
				err := h.v.adopt(asking, rec)
				if !errors.Is(err, share.ErrUnfit) {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				unfit[rec.UploadID] = err
				return nil
			})
		}
		if err := g.Wait(); err != nil || len(unfit) == 0 {
			return err
		}
		return unfit
	})
}

func (v *Volume) adopt(ctx context.Context, rec marker.Record) error {
	reg, err := v.registration(rec)
	if err != nil {
		return err
	}
	_, err = v.group.Adopt(ctx, share.Stem(reg.Stem(rec)), rec.Hold, share.Object{Size: rec.Size, LogHash: rec.LogHash})
	return err
}

// Named ends the holding: markers name all records, durably.
func (h *Held) Named() error {
	shared := h.shared()
	if len(shared) == 0 {
		return nil
	}
	return h.v.step("hold:intents-gone", func() error {
		for _, rec := range shared {
			if err := unlinked(sys.Unlink(h.v.dirs.intents, source.UploadFile(rec), 0)); err != nil {
				return err
			}
		}
		return durable.SyncDir(h.v.dirs.intents)
	})
}

// Abort gives all holds back, after the grace.
func (h *Held) Abort() error {
	var errs []error
	for _, rec := range h.shared() {
		if err := h.v.deletions.MoveMarker("hold:abort", h.v.dirs.intents, source.UploadFile(rec), rec); err != nil && !errors.Is(err, unix.ENOENT) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// GiveBack ends holds that an earlier life of the volume had of shared objects, after the grace.
func (v *Volume) GiveBack(records []marker.Record) error {
	shared := slices.DeleteFunc(slices.Clone(records), func(rec marker.Record) bool { return !rec.Shared() })
	if err := v.writeRecords("hold:tombstones", v.dirs.tombstones, shared); err != nil {
		return err
	}
	for _, rec := range shared {
		v.deletions.Add(rec)
	}
	return nil
}

// writeRecords writes a file for each record into a directory of .tierfs, with one wait for the disk.
func (v *Volume) writeRecords(step string, dir int, records []marker.Record) error {
	if len(records) == 0 {
		return nil
	}
	return v.step(step, func() error {
		for _, rec := range records {
			if err := writeRecordFile(dir, source.UploadFile(rec), rec); err != nil {
				return err
			}
		}
		return sys.PathError("syncfs", source.StateDir, unix.Syncfs(dir))
	})
}

func writeRecordFile(dir int, name string, rec marker.Record) error {
	fd, err := sys.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	content := rec.Marshal()
	_, err = sys.Writer(fd).WriteAt(content[:], 0)
	return errors.Join(sys.PathError("write", name, err), sys.PathError("close", name, unix.Close(fd)))
}

// Register enters an incarnation into the registry, durably.
func (v *Volume) Register(inc marker.Incarnation, reg source.Registration) error {
	v.registry.Lock() // an entry that is removed must not come back
	defer v.registry.Unlock()
	return v.registry.Put("hold:registry", inc, reg)
}

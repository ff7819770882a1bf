package seed

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
)

// References is a set of markers whose shared objects the volume references, but that no segment
// has yet because the partition's directory is still being built. The caller must call Commit or
// Abort.
type References struct {
	// Records are the given markers, with this volume's references.
	Records []marker.Marker

	seeder *Seeder

	mu     sync.Mutex      // guards copies
	copies []marker.Marker // the intents of the segments that are copied into the store
}

// maxAdoptions is the number of objects that are adopted in parallel.
const maxAdoptions = 32

// Reference takes a reference on each shared object of the given markers. The registry must have
// their incarnations, with the location of the shared objects. Markers of private objects stay
// unchanged. After an error, no reference is kept.
func (s *Seeder) Reference(ctx context.Context, markers []marker.Marker) (*References, error) {
	return s.reference(ctx, markers, maxAdoptions)
}

// reference is Reference with the number of objects that are adopted in parallel.
func (s *Seeder) reference(ctx context.Context, markers []marker.Marker, parallel int) (*References, error) {
	r := &References{Records: slices.Clone(markers), seeder: s}
	for i, rec := range r.Records {
		if rec.Shared() {
			r.Records[i].RefID = marker.NewRefID()
		}
	}
	if len(r.shared()) == 0 {
		return r, nil
	}
	writeIntents := func() error { return writeMarkers(&s.syncs, s.opt.Disk.Intents, r.shared()) }
	if err := s.opt.Disk.Step("hold:intents", writeIntents); err != nil {
		return nil, errors.Join(err, r.Abort())
	}
	if err := r.adopt(ctx, parallel); err != nil {
		return nil, errors.Join(err, r.Abort())
	}
	return r, nil
}

func (r *References) shared() []marker.Marker {
	return slices.DeleteFunc(slices.Clone(r.Records), func(rec marker.Marker) bool { return !rec.Shared() })
}

// adopt writes the references to the store, in parallel. If some objects cannot be adopted, it fails
// with a [share.NotAdoptableError] that names all of them.
func (r *References) adopt(ctx context.Context, parallel int) error {
	return r.seeder.opt.Disk.Point("hold:adopt", func() error {
		return tryAll(ctx, r.shared(), parallel, func(ctx context.Context, rec marker.Marker) error {
			err := r.adoptOne(ctx, rec)
			if errors.Is(err, share.ErrNotAdoptable) {
				return share.NotAdoptableError{rec.UploadID: err}
			}
			return err
		})
	})
}

// tryAll calls try for each item, in parallel. It continues after a [share.NotAdoptableError], and
// returns the union of these. Any other error cancels the remaining calls.
func tryAll[T any](ctx context.Context, items []T, parallel int, try func(context.Context, T) error) error {
	var mu sync.Mutex
	rejected := share.NotAdoptableError{}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for _, item := range items {
		g.Go(func() error {
			err := try(ctx, item)
			var uploads share.NotAdoptableError
			if !errors.As(err, &uploads) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(rejected, uploads)
			return nil
		})
	}
	if err := g.Wait(); err != nil || len(rejected) == 0 {
		return err
	}
	return rejected
}

func (r *References) adoptOne(ctx context.Context, rec marker.Marker) error {
	reg, err := r.seeder.opt.Registry.Lookup(rec)
	if err != nil {
		return err
	}
	return remote.Of(reg, rec).Adopt(ctx, r.seeder.opt.Member.Group)
}

// Commit removes the intents. The caller has durably written all markers.
func (r *References) Commit() error {
	intents := append(r.shared(), r.copies...)
	if len(intents) == 0 {
		return nil
	}
	return r.seeder.opt.Disk.Step("hold:intents-gone", func() error {
		for _, rec := range intents {
			if err := disk.IgnoreENOENT(linux.Unlink(r.seeder.opt.Disk.Intents, backing.UploadFile(rec), 0)); err != nil {
				return err
			}
		}
		return durable.SyncDir(r.seeder.opt.Disk.Intents)
	})
}

// Abort releases all references after the grace period.
func (r *References) Abort() error {
	var errs []error
	for _, rec := range append(r.shared(), r.copies...) {
		errs = append(errs, r.abandon(rec))
	}
	return errors.Join(errs...)
}

// abandon turns an intent into a tombstone, if the intent exists.
func (r *References) abandon(rec marker.Marker) error {
	return disk.IgnoreENOENT(r.seeder.opt.Deletions.MoveMarker("hold:abort",
		r.seeder.opt.Disk.Intents, backing.UploadFile(rec), rec))
}

// intend durably writes the intent of one more marker. It may be called in parallel.
func (r *References) intend(rec marker.Marker) error {
	r.mu.Lock()
	r.copies = append(r.copies, rec)
	r.mu.Unlock()
	return r.seeder.opt.Disk.Step("plant:copy-intent", func() error {
		return marker.Write(r.seeder.opt.Disk.Intents, backing.UploadFile(rec), rec)
	})
}

// Release releases, after the grace period, references that the volume took before it was restored.
func (s *Seeder) Release(markers []marker.Marker) error {
	shared := slices.DeleteFunc(slices.Clone(markers), func(rec marker.Marker) bool { return !rec.Shared() })
	if len(shared) == 0 {
		return nil
	}
	writeTombstones := func() error { return writeMarkers(&s.syncs, s.opt.Disk.Tombstones, shared) }
	if err := s.opt.Disk.Step("hold:tombstones", writeTombstones); err != nil {
		return err
	}
	for _, rec := range shared {
		s.opt.Deletions.Add(rec)
	}
	return nil
}

// writeMarkers writes a file for each marker into a directory of .tierfs, and syncs only once.
func writeMarkers(syncs *groupSync, dir int, markers []marker.Marker) error {
	flush := syncs.begin()
	for _, rec := range markers {
		if err := writeMarkerUnsynced(dir, backing.UploadFile(rec), rec); err != nil {
			return err
		}
	}
	return flush()
}

func writeMarkerUnsynced(dir int, name string, rec marker.Marker) error {
	fd, err := linux.Open(dir, name, unix.O_WRONLY|unix.O_CREAT|unix.O_TRUNC|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	content := rec.Marshal()
	_, err = linux.Writer(fd).WriteAt(content[:], 0)
	return errors.Join(linux.PathError("write", name, err), linux.PathError("close", name, unix.Close(fd)))
}

// Register durably adds an incarnation to the registry.
func (s *Seeder) Register(inc marker.Incarnation, reg bucket.Registration) error {
	s.opt.Registry.Lock() // keeps Put from recreating an entry that is being removed
	defer s.opt.Registry.Unlock()
	return s.opt.Registry.Put("hold:registry", inc, reg)
}

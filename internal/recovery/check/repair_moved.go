package check

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// A volume relies only on references of its own. The markers of a directory that an operator has moved here from
// another log directory have that volume's references, which it releases when its backup.keep_deleted ends.

// takeReferences gives an incarnation's shared markers in the directory at references of this volume, and reports
// whether they all have one. It precedes the registry entry, so that a mount serves no segment of an interrupted
// repair. volumes are the keys that this volume has had.
func (r *repairer) takeReferences(at string, inc marker.Incarnation, reg bucket.Registration, volumes []string) (all bool, err error) {
	all = true
	err = inDir(r.Root, path.Join(".", at), func(dir int) error {
		names, err := linux.Names(dir)
		if err != nil {
			return err
		}
		slices.Sort(names)

		for _, name := range names {
			_, isRemote := backing.VisibleOfRemote(name)
			_, isUploaded := backing.VisibleOfUploaded(name)
			if !isRemote && !isUploaded {
				continue
			}
			rec, err := marker.Read(dir, name)
			if err != nil || rec.Incarnation != inc || !rec.Shared() { // a damaged marker has a finding of its own
				continue
			}

			ref := bucket.Stem(reg.Stem(rec)).Ref(rec.RefID)
			_, content, err := objstore.ReadSmall(r.ctx, r.Store, ref, share.MaxControlSize)
			if err != nil && !errors.Is(err, objstore.ErrNotFound) {
				return fmt.Errorf("read %s: %w", ref, err)
			}
			if slices.Contains(volumes, share.VolumeOf(content)) {
				continue
			}

			all, err = r.ownStore()
			if !all || err != nil {
				return err
			}
			if err := r.takeReference(dir, name, reg, rec); err != nil {
				return fmt.Errorf("take a reference for %s: %w", path.Join(at, name), err)
			}
			r.Repaired(path.Join(at, name), "gave this marker a reference of this volume, so that no other volume deletes its object")
		}
		return nil
	})
	return all, err
}

// takeReference writes a new reference, and then the marker with its id. The other volume releases the old one.
func (r *repairer) takeReference(dir int, name string, reg bucket.Registration, rec marker.Marker) error {
	// No intent can name an unregistered incarnation. A repeated repair finds the reference by choosing the same id.
	next := rec
	next.RefID = marker.RefID(xxh3.HashString(r.id.ID+"/"+rec.RefID.String()) | 1)

	err := r.step("moved:adopt", func() error { return r.copies(reg).Adopt(r.ctx, next) })
	if err != nil && !errors.Is(err, share.ErrNotAdoptable) { // the check reports a missing or damaged object
		return err
	}

	var st unix.Stat_t
	if err := linux.Stat(dir, name, &st); err != nil {
		return err
	}
	if err := r.step("moved:marker", func() error { return overwrite(dir, name, next, &st) }); err != nil {
		return err
	}

	visible, isRemote := backing.VisibleOfRemote(name)
	if !isRemote {
		return nil
	}
	return r.step("moved:start", func() error { return backing.RebindStartFile(dir, visible, rec, next) })
}

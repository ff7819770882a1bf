package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

const (
	uploadedAgain = "; the segment is local and will be uploaded again"
	markerRemoved = "removed this incorrect marker" + uploadedAgain
)

// tombstone turns the marker of a local segment into the tombstone of its upload, as a mount does
// before the first change to an uploaded segment.
func (r *repairer) tombstone(dir int, name string, rec marker.Marker) error {
	return r.step("bury", func() error { return deletion.MoveMarker(dir, name, r.tombstones, backing.UploadFile(rec)) })
}

// dropDamaged removes the unreadable marker of a local segment.
func (r *repairer) dropDamaged(dir int, l *dirScan, name string) (string, error) {
	visible, ok := backing.VisibleOfUploaded(name)
	if !ok || !l.files[visible] || l.files[backing.RemoteName(visible)] {
		return "", nil
	}
	unlink := func() error { return durable.Unlink(dir, name) }
	return "removed this damaged marker" + uploadedAgain, r.step("drop", unlink)
}

// repairGrown writes the tombstone for a local segment that has grown since its upload, provided
// that the segment still contains all the uploaded data, and that a broker can have added the rest.
func (r *repairer) repairGrown(dir int, l *dirScan, name string) (string, error) {
	rec, err := marker.Read(dir, name)
	if err != nil {
		return "", err
	}

	// A broker does not append to a segment whose successor begins at its end.
	starts := segmentStarts(l.files)
	if r.c.format() != segment.Generic && slices.Contains(starts, rec.End+1) {
		return "", nil
	}

	whole, err := r.hasBytes(dir, name, rec)
	if !whole || err != nil {
		return "", err
	}
	return markerRemoved, r.tombstone(dir, name, rec)
}

// hasBytes reports whether the local segment of a marker begins with the data that the marker
// describes.
func (r *repairer) hasBytes(dir int, name string, rec marker.Marker) (bool, error) {
	visible, ok := backing.VisibleOfUploaded(name)
	if !ok {
		return false, nil
	}
	fd, err := linux.Open(dir, visible, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	defer linux.FindCold(fd, rec.Size).Drop()
	stored := remote.Segment{Marker: rec, Shift: r.c.shiftOf(rec)}
	// a read error counts as a mismatch
	same, _ := stored.IsLocalCopy(r.Store, linux.WithContext(r.ctx, io.NewSectionReader(linux.Reader(fd), 0, rec.Size)))
	return same, r.ctx.Err()
}

// repairObject repairs a finding of the full check, which includes the store, and reports whether
// it did.
func (r *repairer) repairObject(f Finding) bool {
	if r.err != nil || r.ctx.Err() != nil {
		return false
	}
	done := ""
	err := error(nil)
	repaired := false
	err = inDir(r.Root, path.Join(".", path.Dir(f.Path)), func(dir int) (err error) {
		name := path.Base(f.Path)
		if done, repaired, err = r.repairSharedUpload(dir, f); repaired || err != nil {
			return err
		}
		switch f.Kind {
		case BadIndex:
			done, err = r.repairIndex(dir, name)
		case ReferenceMissing:
			done, err = r.recreateReference(dir, name)
		case LocalObjectMissing, LocalObjectSize, LocalObjectBytes:
			done, repaired, err = r.dropUnusable(dir, name, f.Kind)
		}
		return err
	})
	if err != nil {
		r.err = fmt.Errorf("repair of %s: %w", f.Path, err)
		return false
	}
	if done != "" {
		r.Repaired(f.Path, done)
	}
	return repaired || done != ""
}

// dropUnusable writes the tombstone for a local segment whose object is missing or damaged. It may
// be called for several findings about the same marker.
func (r *repairer) dropUnusable(dir int, name string, kind Kind) (done string, repaired bool, err error) {
	rec, err := marker.Read(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", true, nil
	}
	if err != nil {
		return "", false, err
	}
	visible, ok := backing.VisibleOfUploaded(name)
	var st unix.Stat_t
	if !ok || linux.Stat(dir, visible, &st) != nil {
		return "", false, nil
	}
	if kind == LocalObjectMissing {
		// If the settings name the wrong bucket, every object is missing.
		ok, err = r.ownStore()
	} else {
		ok, err = r.hasBytes(dir, name, rec)
	}
	if !ok || err != nil {
		return "", false, err
	}
	return markerRemoved, true, r.tombstone(dir, name, rec)
}

// ownStore reports whether the store has the volume's owner object.
func (r *repairer) ownStore() (bool, error) {
	if r.owned != nil {
		return *r.owned, nil
	}
	key := bucket.OwnerKey(r.Prefix, r.id.Name)
	_, raw, err := objstore.ReadSmall(r.ctx, r.Store, key, bucket.MaxOwnerSize)
	if err != nil && !errors.Is(err, objstore.ErrNotFound) {
		return false, fmt.Errorf("look for %s: %w", key, err)
	}
	owner, err := bucket.ParseOwner(raw)
	owned := err == nil && owner.Volume == r.id.ID
	r.owned = &owned
	return owned, nil
}

// closeHole turns the remaining marker of a lost local segment into a remote segment, if the store
// has the segment's object.
func (r *repairer) closeHole(dir int, l *dirScan, index string) (string, error) {
	stem := strings.TrimSuffix(index, path.Ext(index))
	name := stem + backing.UploadedSuffix
	rec, err := marker.Read(dir, name)
	if err != nil {
		return "", nil // without a marker, the object is unknown
	}
	if backing.ReadDamage(dir, stem+bucket.LogSuffix) != backing.NoDamage { // a broker may have run since
		return "", nil
	}
	partition, ok := r.c.registry[rec.Incarnation]
	if !ok || segment.FormatBaseOffset(rec.Start) != stem || l.files[stem+backing.RemoteSuffix] {
		return "", nil
	}
	if usable, err := r.lacksTombstone(rec); !usable {
		return "", err
	}
	if exists, err := r.objectExists(r.ctx, remote.Of(partition, rec).Log()); !exists || err != nil {
		return "", err
	}
	var st unix.Stat_t
	if err := linux.Stat(dir, index, &st); err != nil {
		return "", err
	}
	err = r.step("hole:owner", func() error { return likeFile(dir, name, &st) })
	if err == nil {
		err = r.step("hole:rename", func() error {
			if err := linux.Rename(dir, name, dir, stem+backing.RemoteSuffix, unix.RENAME_NOREPLACE); err != nil {
				return err
			}
			return durable.SyncDir(dir)
		})
	}
	return "recovered the segment from its complete copy in the store", err
}

// objectExists reports whether the store has o with the expected size.
func (r *repairer) objectExists(ctx context.Context, o remote.Object) (bool, error) {
	info, err := r.Store.Head(ctx, o.Key)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("look for %s: %w", o.Key, err)
	}
	return o.Fits(info.Size), nil
}

// likeFile durably gives a file the owner and mode of like.
func likeFile(dir int, name string, like *unix.Stat_t) error {
	fd, err := linux.Open(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return errors.Join(
		linux.PathError("chown", name, unix.Fchown(fd, int(like.Uid), int(like.Gid))),
		linux.PathError("chmod", name, unix.Fchmod(fd, like.Mode&0o7777)),
		linux.PathError("fsync", name, unix.Fsync(fd)))
}

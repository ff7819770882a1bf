package check

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/marker"
)

// These kinds of findings mean that an upload may be unusable. contentKinds are found by reading
// the upload, and uploadKinds concern its existence, size, storage class or reference.
var (
	contentKinds = []Kind{RemoteObjectBytes, LocalObjectBytes, BadIndexObject}
	uploadKinds  = []Kind{RemoteObjectMissing, LocalObjectMissing, RemoteObjectSize, LocalObjectSize, Archived, ReferenceMissing}
)

func (r *repairer) copies(partition bucket.Registration) remote.Copies {
	return remote.Copies{Group: &share.Group{Store: r.Store, Volume: r.volumeKey(), ID: r.id.ID}, Partition: partition}
}

// repairSharedUpload repairs a finding about a shared upload, and reports whether it did. It marks
// the upload if its stored bytes are damaged. An evicted segment then switches to another copy, and
// a local one is left to be uploaded again.
func (r *repairer) repairSharedUpload(dir int, f Finding) (done string, repaired bool, err error) {
	content := slices.Contains(contentKinds, f.Kind)
	if !content && !slices.Contains(uploadKinds, f.Kind) {
		return "", false, nil
	}
	if r.replaced[f.Path] {
		return "", true, nil
	}
	name := path.Base(f.Path)
	rec, err := marker.Read(dir, name)
	partition, known := r.c.registry[rec.Incarnation]
	if err != nil || !known || !rec.Shared() {
		return "", false, nil
	}
	if own, err := r.ownStore(); !own || err != nil {
		return "", false, err
	}
	copies := r.copies(partition)
	inspect := copies.Condition
	if content {
		inspect = func(context.Context, marker.Marker) (remote.Condition, error) {
			return r.verify(f.Path, copies, rec)
		}
	}
	condition, err := inspect(r.ctx, rec)
	switch _, evicted := backing.VisibleOfRemote(name); {
	case err != nil:
		return "", false, err
	case condition == remote.Usable && content && f.Kind != BadIndexObject:
		return "the object is intact: a second read shows that the first read was damaged in transit", true, nil
	case condition == remote.Usable:
		return "", false, nil
	case evicted && r.isBeingDeleted(path.Dir(f.Path)): // a restore would take a new reference for a new replica
		return "", false, nil
	case evicted:
		done, err = r.switchCopy(dir, name, copies, rec, condition)
	default:
		done, err = r.tombstoneShared(dir, f.Path, copies, rec, condition, content)
	}
	if done == "" || err != nil {
		return "", false, err
	}
	r.replaced[f.Path] = true
	return done, true, nil
}

// isBeingDeleted reports whether the broker has renamed the directory at in order to delete it.
func (r *repairer) isBeingDeleted(at string) bool {
	if r.Rules == nil {
		return false
	}
	_, reason := r.Rules.Classify(at)
	return reason == layout.Deleted
}

// verify calls [remote.Copies.Verify], and reports a repair if that marks the upload as damaged. at
// is the marker's path.
func (r *repairer) verify(at string, copies remote.Copies, rec marker.Marker) (remote.Condition, error) {
	if condition, err := copies.Condition(r.ctx, rec); condition > remote.BadSidecar || err != nil {
		return condition, err // Verify would not read or mark it
	}
	condition, err := copies.Verify(r.ctx, rec)
	if condition == remote.Damaged && err == nil {
		r.reportMarked(at, copies, rec)
	}
	return condition, err
}

// reportMarked reports that the repair has written the .bad object of an upload.
func (r *repairer) reportMarked(at string, copies remote.Copies, rec marker.Marker) {
	r.remedies[at] = markerFile{Marker: rec, name: path.Base(at), partition: copies.Partition}.markedRemedy()
	r.Repaired(at, "wrote "+bucket.Stem(copies.Partition.Stem(rec)).Bad()+", which marks its object as damaged for all replicas")
}

// MarkDamaged runs the part of [Repair] that is safe on a backing directory that was unmounted
// without evicted segments, and on which the broker may be running. It marks damaged shared uploads
// in the store, so that the next mount does not rely on them for an eviction. It changes nothing on
// the disk. The markers still refer to those uploads, so their findings remain.
func MarkDamaged(ctx context.Context, o RepairOptions) (Result, error) {
	r := &repairer{RepairOptions: o, ctx: ctx}
	r.c = &checker{Options: o.Options, registry: map[marker.Incarnation]bucket.Registration{}}
	var err error
	r.id, _, err = backing.IdentityOf(o.Root)
	if err != nil {
		return Result{}, err
	}
	return r.checkAndRepair(func(f Finding) bool {
		if r.err != nil || !slices.Contains(contentKinds, f.Kind) {
			return false
		}
		mark := func(dir int) error { return r.mark(dir, f.Path) }
		if err := inDir(r.Root, path.Join(".", path.Dir(f.Path)), mark); err != nil {
			r.err = fmt.Errorf("repair of %s: %w", f.Path, err)
		}
		return false
	})
}

// mark verifies the shared upload of a local segment, and marks it if it is damaged.
func (r *repairer) mark(dir int, at string) error {
	rec, err := marker.Read(dir, path.Base(at))
	if err != nil || !rec.Shared() {
		return nil
	}
	partition, err := r.c.registration(rec.Incarnation)
	if err != nil {
		return err
	}
	if own, err := r.ownStore(); !own || err != nil {
		return err
	}
	copies := r.copies(partition)
	condition, err := r.verify(at, copies, rec)
	if condition != remote.BadSidecar || err != nil {
		return err
	}
	if whole, err := r.hasBytes(dir, path.Base(at), rec); !whole || err != nil {
		return err
	}
	return r.markBad(at, copies, rec)
}

// markBad marks an upload whose sidecar object is damaged.
func (r *repairer) markBad(at string, copies remote.Copies, rec marker.Marker) error {
	err := r.step("mark", func() error { return copies.MarkBad(r.ctx, rec) })
	if err == nil {
		r.reportMarked(at, copies, rec)
	}
	return err
}

// tombstoneShared writes the tombstone of a local segment's unusable upload. content is set if the
// damage shows only when the upload is read.
func (r *repairer) tombstoneShared(dir int, at string, copies remote.Copies, rec marker.Marker, condition remote.Condition, content bool) (string, error) {
	name := path.Base(at)
	if condition == remote.Archived { // the lifecycle rule would archive the next upload, too
		return "", nil
	}
	if whole, err := r.hasBytes(dir, name, rec); !whole || err != nil {
		return "", err
	}
	// Unless the upload is marked, the next mount would adopt the damaged sidecar object again. The
	// segment itself is intact, so only a replica that can upload it again marks the upload.
	if condition == remote.BadSidecar && content {
		if err := r.markBad(at, copies, rec); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("removed this marker, whose shared upload is %s%s", condition, uploadedAgain), r.tombstone(dir, name, rec)
}

// switchCopy points the marker of an evicted segment to another copy, if there is one.
func (r *repairer) switchCopy(dir int, name string, copies remote.Copies, rec marker.Marker, condition remote.Condition) (string, error) {
	if copies.Partition.Apart { // its tombstones release nothing; a mount switches under an incarnation of its own
		return "", nil
	}
	next, ok, err := copies.Replacement(r.ctx, rec, condition)
	if !ok || err != nil {
		return "", err
	}
	var st unix.Stat_t
	if err := linux.Stat(dir, name, &st); err != nil {
		return "", err
	}
	switched := false
	err = backing.Switch{
		Intents: r.intents, Step: r.step, IntentStep: "switch:intent", RemoveStep: "switch:intent-gone",
		Adopt: func() error { return r.step("switch:adopt", func() error { return copies.Adopt(r.ctx, next) }) },
		Replace: func() (bool, error) {
			writeTombstone := func() error { return marker.Write(r.tombstones, backing.UploadFile(rec), rec) }
			if err := r.step("switch:tombstone", writeTombstone); err != nil {
				return false, err
			}
			if err := r.step("switch:marker", func() error { return overwrite(dir, name, next, &st) }); err != nil {
				return false, err
			}
			switched = true
			visible, _ := backing.VisibleOfRemote(name)
			return true, r.step("switch:start", func() error {
				return backing.RebindStartFile(dir, visible, rec, next)
			})
		},
		Abort: func(intent string, cause error) error {
			if errors.Is(cause, share.ErrNotAdoptable) {
				return r.tombstone(r.intents, intent, next)
			}
			return cause // the file may have either marker, so the next mount resolves the intent
		},
	}.Run(next)
	if !switched || err != nil {
		return "", err
	}
	return fmt.Sprintf("the shared upload is %s, so the marker now refers to the copy %s", condition, copies.Partition.Key(next, bucket.LogSuffix)), nil
}

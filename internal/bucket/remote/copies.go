package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
)

// Copies compares the uploads of a partition's shared segments. Every upload in the folder of a
// digest is a copy of that segment, so a volume can replace the one that its marker names.
type Copies struct {
	Group     *share.Group
	Partition bucket.Registration
}

// Condition is the state of an upload in the store. A higher value is worse.
type Condition int

// The conditions of an upload.
const (
	Usable     Condition = iota
	BadSidecar           // the segment is readable, but its sidecar object is missing or damaged
	Archived             // the segment is in an archive class
	Damaged              // it is marked as damaged, or its size or digest is wrong
	Missing              // the segment is not in the store
)

var conditionNames = [...]string{"usable", "without a usable sidecar object", "archived", "damaged", "missing"}

func (c Condition) String() string { return conditionNames[c] }

func (c Copies) stem(rec marker.Marker) bucket.Stem { return bucket.Stem(c.Partition.Stem(rec)) }

// Condition inspects the upload of a shared marker without reading it, with up to three requests.
func (c Copies) Condition(ctx context.Context, rec marker.Marker) (Condition, error) {
	objects := Of(c.Partition, rec).Objects()
	worst, err := c.objectCondition(ctx, objects[0])
	if worst >= Damaged || err != nil {
		return worst, err
	}
	if bad, err := c.Group.IsBad(ctx, c.stem(rec)); bad || err != nil {
		return Damaged, err
	}
	for _, o := range objects[1:] {
		one, err := c.objectCondition(ctx, o)
		if err != nil {
			return worst, err
		}
		worst = max(worst, min(one, BadSidecar))
	}
	return worst, nil
}

func (c Copies) objectCondition(ctx context.Context, o Object) (Condition, error) {
	info, err := c.Group.Store.Head(ctx, o.Key)
	switch {
	case errors.Is(err, objstore.ErrNotFound):
		return Missing, nil
	case err != nil:
		return Usable, fmt.Errorf("inspect %s: %w", o.Key, err)
	case !o.Fits(info.Size):
		return Damaged, nil
	case info.Archived:
		return Archived, nil
	}
	return Usable, nil
}

// Listed returns the condition of a shared marker's upload according to a listing, which does not
// show whether an object is archived. replaceable reports that the upload is not usable, and that
// the listing has a candidate for Replacement.
func (c Copies) Listed(listing share.Listing, rec marker.Marker) (own Condition, replaceable bool) {
	own = Missing
	for _, l := range listing.Copies(c.Partition.Folder(rec)) {
		if l.ID != rec.UploadID {
			replaceable = replaceable || (!l.Bad && !l.Deleting)
		} else if l.Log == StoredSize(rec) {
			own = c.listedCondition(l, rec)
		}
	}
	return own, replaceable && own != Usable
}

func (c Copies) listedCondition(l share.Copy, rec marker.Marker) Condition {
	if l.Bad {
		return Damaged
	}
	objects := Of(c.Partition, rec).Objects()
	if len(objects) > 1 && objects[1].Suffix == bucket.SidecarSuffix && !objects[1].Fits(l.Sidecar) {
		return BadSidecar
	}
	return Usable
}

// Verify is Condition that also reads the upload, and marks it in the store if its segment has
// the wrong digest.
func (c Copies) Verify(ctx context.Context, rec marker.Marker) (Condition, error) {
	condition, err := c.Condition(ctx, rec)
	if condition > BadSidecar || err != nil {
		return condition, err
	}
	intact, err := Of(c.Partition, rec).Verify(ctx, c.Group.Store)
	if err != nil {
		return condition, err
	}
	if !intact {
		return Damaged, c.MarkBad(ctx, rec)
	}
	if intact, err = Of(c.Partition, rec).VerifyIndex(ctx, c.Group.Store); !intact && err == nil {
		condition = BadSidecar
	}
	return condition, err
}

// MarkBad marks the upload of a shared marker as damaged.
func (c Copies) MarkBad(ctx context.Context, rec marker.Marker) error {
	if err := c.Group.MarkBad(ctx, c.stem(rec)); err != nil {
		return fmt.Errorf("write %s: %w", c.stem(rec).Bad(), err)
	}
	return nil
}

// Copy is an upload from which a segment can be read.
type Copy struct {
	marker.Marker           // the segment's record, changed to name this upload
	Condition     Condition // Usable, BadSidecar or Damaged, according to the listing
	deleting      bool
}

// Others returns the uploads of a shared marker's segment that are not in except, the best first.
// It leaves out those that are archived or that this version cannot read.
func (c Copies) Others(ctx context.Context, rec marker.Marker, except ...marker.UploadID) ([]Copy, error) {
	folder := c.Partition.Folder(rec)
	listed, err := c.Group.Copies(ctx, folder)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", folder, err)
	}
	var found []Copy
	for _, l := range listed {
		if slices.Contains(except, l.ID) {
			continue
		}
		key := folder.Upload(l.ID).Log()
		info, err := c.Group.Store.Head(ctx, key)
		if err != nil && !errors.Is(err, objstore.ErrNotFound) {
			return nil, fmt.Errorf("inspect %s: %w", key, err)
		}
		other, err := withUpload(rec, l.ID, info.Metadata)
		if err != nil || info.Archived || l.Log != StoredSize(other) {
			continue
		}
		found = append(found, Copy{other, c.listedCondition(l, other), l.Deleting})
	}
	slices.SortStableFunc(found, func(a, b Copy) int { return cmp.Compare(a.Condition, b.Condition) })
	return found, nil
}

// Replacement returns the marker of an upload that is better than that of rec, whose condition is
// own. The marker has a new reference id, which the caller has yet to adopt. ok is false if there
// is no such upload.
//
// Releasing an upload may delete it. Unless it is missing already, the replacement is therefore
// read and verified first: an archived or slightly damaged copy may be the best one that is left.
func (c Copies) Replacement(ctx context.Context, rec marker.Marker, own Condition) (next marker.Marker, ok bool, err error) {
	if own == Usable {
		return next, false, nil
	}
	others, err := c.Others(ctx, rec, rec.UploadID)
	if err != nil {
		return next, false, err
	}
	worst := min(own-1, BadSidecar) // that a replacement may have
	for _, other := range others {
		if other.deleting {
			continue
		}
		if other.Condition <= worst && own != Missing {
			other.Condition, err = c.Verify(ctx, other.Marker)
			if err != nil {
				return next, false, err
			}
		}
		if other.Condition <= worst {
			other.RefID = marker.NewRefID()
			return other.Marker, true, nil
		}
	}
	return next, false, nil
}

// Adopt takes the reference that a marker from Replacement names. The marker must be a durable
// intent first: see [share.Group.Adopt].
func (c Copies) Adopt(ctx context.Context, rec marker.Marker) error {
	return Of(c.Partition, rec).Adopt(ctx, c.Group)
}

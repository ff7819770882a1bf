package restore

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux"
	checker "github.com/tierfs/tierfs/internal/recovery/check"
)

// A restore replaces a partition as a whole, and keeps one that has later records than the store. The oldest
// segments of such a partition come back in place, from the markers that a mount has kept at their removal.

// removedOldest returns the names of a directory's removed segments that precede all others, in descending
// order, and the backing name of the first segment that is left. It returns none if no segment is left.
func removedOldest(dir int, names []string) (removed []string, first string) {
	for _, backingName := range slices.Sorted(slices.Values(names)) {
		name, isMarker := backing.VisibleOfUploaded(backingName)
		if isMarker && backing.ReadDamage(dir, name).IsRemoval() {
			removed = slices.Insert(removed, 0, name)
		}

		name, isVisible := backing.Visible(backingName)
		if _, isSegment := backing.SegmentBaseOffset(name); isVisible && isSegment {
			return removed, backingName
		}
	}
	return nil, ""
}

// mayBeCleanedSince reports whether Kafka's cleaner may have run since the upload of a removed segment. Each of its
// passes replaces the inode of the log's first segment.
func mayBeCleanedSince(dir int, removed []string, first string) bool {
	return slices.ContainsFunc(removed, func(name string) bool {
		marked := linux.Birth(dir, backing.UploadedName(name))
		return marked == linux.UnknownBirth || linux.Birth(dir, first) > marked
	})
}

func (r *run) noteRemoved() {
	for _, partition := range slices.Sorted(maps.Keys(r.removed)) {
		if n := len(r.removed[partition]); n > 0 {
			r.note("%s is kept, and gets %s back", partition, human.Quantity(int64(n), "removed segment"))
		}
	}
}

func (r *run) putBackRemoved(ctx context.Context) error {
	kafka, _ := layout.Find(layout.Kafka, 0) // fails only for an unknown kind
	o := checker.Options{Root: r.Root, Store: r.Store, Rules: kafka}
	for partition, names := range r.removed {
		for _, name := range names {
			if _, err := checker.Decide(ctx, o, checker.Decision{File: path.Join(partition, name), KeepObject: true}); err != nil {
				return err
			}
		}
	}
	return nil
}

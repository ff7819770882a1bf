package restore

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/tierfs/tierfs/internal/base/human"
	"github.com/tierfs/tierfs/internal/format/backing"
	"github.com/tierfs/tierfs/internal/format/tail"
	checker "github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/layout"
)

// A restore replaces a partition as a whole, and keeps one that has later records than the store. The oldest
// segments of such a partition come back in place, from the markers that a mount has kept at their removal.

// removedOldest returns the names of a directory's removed segments that precede all others, in descending
// order. It returns none if no segment is left.
func removedOldest(dir int, names []string) (removed []string) {
	for _, backingName := range slices.Sorted(slices.Values(names)) {
		name, isMarker := backing.VisibleOfUploaded(backingName)
		if isMarker && backing.ReadDamage(dir, name).IsRemoval() {
			removed = slices.Insert(removed, 0, name)
		}

		name, isVisible := backing.Visible(backingName)
		if _, isSegment := backing.SegmentBaseOffset(name); isVisible && isSegment {
			return removed
		}
	}
	return nil
}

// hasRunWithout reports whether a broker has loaded the log without the result of removedOldest. Kafka then
// moves the first leader epoch to the log's new start.
func hasRunWithout(removed []string, epochs tail.Epochs) bool {
	if len(removed) == 0 || len(epochs) == 0 {
		return false
	}
	last, _ := backing.SegmentBaseOffset(removed[0])
	return epochs[0].Start > last
}

func (r *run) noteRemoved() {
	for _, partition := range slices.Sorted(maps.Keys(r.removed)) {
		if n := len(r.removed[partition]); n > 0 {
			r.note("%s is kept, and gets %s back", partition, human.Quantity(int64(n), "removed segment"))
		}
	}
}

func (r *run) putBackRemoved(ctx context.Context) error {
	kafka, _ := layout.New(layout.Kafka, 0) // fails only for an unknown kind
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

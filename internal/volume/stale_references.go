package volume

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/sweep"
	"github.com/tierfs/tierfs/marker"
)

// Stale returns the parameters of the search for the references that a restore has left.
func (s *SweepView) Stale() *sweep.Stale {
	return &sweep.Stale{Before: s.sweeper.disk.Housekeeping.Read().Restored, Unused: s.sweeper.unusedReferences}
}

// unusedReferences implements [sweep.Stale.Unused]. It compares only ids, because a reference does not
// name its incarnation. It reads the volume in the order of [Sweeper.newOrphanPass].
func (sw *Sweeper) unusedReferences(ctx context.Context, refs []sweep.Reference) ([]sweep.Reference, error) {
	if err := sw.owner.Check(ctx); err != nil {
		return nil, err
	}
	unused := map[marker.UploadID]bool{}
	partitions := map[string]bool{}
	for _, ref := range refs {
		unused[marker.UploadID(ref.ID)] = true
		partitions[ref.Partition] = true
	}
	use := func(key uploadKey) { delete(unused, key.ID()) }
	if err := eachUpload(sw.disk.Intents, use); err != nil {
		return nil, err
	}
	allMarkers := sw.eachMarker(partitions, use)
	if err := eachUpload(sw.disk.Tombstones, use); err != nil {
		return nil, err
	}
	allManifests, err := sw.kept.EachUpload(ctx, use)
	if err != nil {
		return nil, err
	}
	takenOver := !sw.disk.Housekeeping.Read().Taken.IsZero()
	if !allMarkers || !allManifests || takenOver {
		return nil, sweep.ErrPostponed
	}
	return slices.DeleteFunc(refs, func(ref sweep.Reference) bool { return !unused[marker.UploadID(ref.ID)] }), nil
}

// eachUpload visits the intents or tombstones in dir.
func eachUpload(dir int, visit func(uploadKey)) error {
	names, err := linux.Names(dir)
	for _, name := range names {
		if rec, err := backing.ParseUpload(name); err == nil {
			visit(keyOf(rec))
		}
	}
	return err
}

// eachMarker visits the markers in the segment table, and the marker files of the given shared
// partitions. It returns false if a marker is missing or unreadable.
func (sw *Sweeper) eachMarker(partitions map[string]bool, visit func(uploadKey)) (complete bool) {
	for _, f := range sw.table.allFiles() {
		f.mu.RLock()
		if f.hasMarker() {
			visit(keyOf(*f.rec))
		}
		f.mu.RUnlock()
	}
	var dirs []marker.Marker
	for inc, reg := range sw.registry.All() {
		if !partitions[reg.Shared] {
			continue
		}
		dirs = append(dirs, marker.Marker{Incarnation: inc})
		markers := sw.readMarkers(inc)
		if markers.unreadable {
			return false
		}
		for key := range markers.uploads {
			visit(key)
		}
	}
	return !sw.references.inUse(dirs).AnyBlocked() && !sw.table.anyStateUnreadable()
}

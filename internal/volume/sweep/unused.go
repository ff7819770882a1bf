package sweep

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/deletion"
	"github.com/tierfs/tierfs/marker"
)

// Stale returns the parameters of the search for the references that a restore has left.
func (o *Orphans) Stale() *Stale {
	return &Stale{Before: o.Disk.Housekeeping.Read().Restored, Unused: o.unusedReferences}
}

// unusedReferences implements [Stale.Unused]. It compares only ids, because a reference does not
// name its incarnation. It reads the volume in the order of [Orphans.newOrphanPass].
func (o *Orphans) unusedReferences(ctx context.Context, refs []Reference) ([]Reference, error) {
	if err := o.Owner.Check(ctx); err != nil {
		return nil, err
	}
	unused := map[marker.UploadID]bool{}
	partitions := map[string]bool{}
	for _, ref := range refs {
		unused[marker.UploadID(ref.ID)] = true
		partitions[ref.Partition] = true
	}
	use := func(key deletion.UploadKey) { delete(unused, key.ID()) }
	if err := eachUpload(o.Disk.Intents, use); err != nil {
		return nil, err
	}
	allMarkers := o.eachMarker(partitions, use)
	if err := eachUpload(o.Disk.Tombstones, use); err != nil {
		return nil, err
	}
	allManifests, err := o.History.EachUpload(ctx, use)
	if err != nil {
		return nil, err
	}
	takenOver := !o.Disk.Housekeeping.Read().Taken.IsZero()
	if !allMarkers || !allManifests || takenOver {
		return nil, ErrPostponed
	}
	return slices.DeleteFunc(refs, func(ref Reference) bool { return !unused[marker.UploadID(ref.ID)] }), nil
}

// eachUpload visits the intents or tombstones in dir.
func eachUpload(dir int, visit func(deletion.UploadKey)) error {
	names, err := linux.Names(dir)
	for _, name := range names {
		if rec, err := backing.ParseUpload(name); err == nil {
			visit(deletion.KeyOf(rec))
		}
	}
	return err
}

// eachMarker visits the markers in the segment table, and the marker files of the given shared
// partitions. It returns false if a marker is missing or unreadable.
func (o *Orphans) eachMarker(partitions map[string]bool, visit func(deletion.UploadKey)) (complete bool) {
	o.Table.EachMarker(func(rec marker.Marker) { visit(deletion.KeyOf(rec)) })

	var dirs []marker.Marker
	for inc, reg := range o.Registry.All() {
		if !partitions[reg.Shared] {
			continue
		}
		dirs = append(dirs, marker.Marker{Incarnation: inc})
		markers := o.readMarkers(inc)
		if markers.unreadable {
			return false
		}
		for key := range markers.uploads {
			visit(key)
		}
	}
	return !o.Table.InUse(dirs).AnyBlocked() && !o.Table.AnyStateUnreadable()
}

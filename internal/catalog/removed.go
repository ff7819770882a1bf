package catalog

import (
	"context"
	"slices"

	"github.com/tierfs/tierfs/marker"
)

// This file adds the segments of the history to an inventory; see history.go.

// addRemoved adds the wanted segments of the history manifests, and notes the others as unwanted.
func (col *collector) addRemoved(ctx context.Context) error {
	for _, h := range col.histories {
		cleaned := h.History.Cleaned
		// The manifest's leader epochs may be those of another time than each of its segments.
		r := &replica{volume: h.volume, directory: &directory{}, manifest: new(h.Manifest), reports: []*report{{}}}
		locations := col.locationsOf(r)
		r.manifest.Records = nil
		for i, rec := range h.Manifest.Records {
			col.keptRefs[rec.RefID] = true
			if h.volume == col.q.volume {
				col.ownKept[rec.UploadID] = true
			}
			switch at := locations[rec.Incarnation]; {
			// A version stays whole: its segment at the floor may end earlier, because it is cleaned.
			case cleaned && col.q.usesVersions(), !cleaned && rec.End >= col.q.floor():
				r.manifest.Records = append(r.manifest.Records, rec)
				if col.c.stillKeeps(h.removedAt(i), h.Until.Sub(h.Removed)) {
					col.keptSegments[rec.Start] = true
				}
			case len(at) == 0 || col.q.readsAll:
			case !cleaned:
				col.unwanted[at[0].Stem(rec)] = rec.End + 1
			case col.hasReplaced(h.volume, rec):
				col.unwanted[at[0].Stem(rec)] = 0
			}
		}
		if cleaned && col.q.usesVersions() {
			col.compacted = true
			col.versions = append(col.versions, r)
		}
		if err := col.addNamed(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// hasReplaced reports whether a volume's current manifest of a compacted log covers a segment's offsets.
func (set *replicaSet) hasReplaced(v *Volume, rec marker.Marker) bool {
	return slices.ContainsFunc(set.replicas, func(r *replica) bool {
		return r.volume == v && r.manifest != nil && rec.End < r.manifest.Next
	})
}

// skipsRemoved reports whether an upload that no other manifest names is unwanted, and notes that.
func (col *collector) skipsRemoved(u *upload) bool {
	end, unwanted := col.unwanted[u.stem]
	// A restore has to release a reference whose tombstone was lost with the disk.
	unnamed := func(r ref) bool { return !col.keptRefs[r.id] }
	if end > 0 && col.q.volume != nil && !col.ownKept[u.id] && slices.ContainsFunc(u.refs, unnamed) {
		return false
	}
	col.epochs.skippedEnd = max(col.epochs.skippedEnd, end)
	return unwanted
}

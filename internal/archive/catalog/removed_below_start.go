package catalog

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/format/tail"
	"github.com/tierfs/tierfs/marker"
)

// findBelowStart sets [Log.BelowStart].
func (inv *inventory) findBelowStart() {
	own := inv.own
	if own == nil || own.topic != inv.TopicID || !own.volume.HasBackup() || own.volume.Clone() || inv.Compacted {
		return
	}
	named := own.markers()
	m := &storefmt.Manifest{Path: inv.Name, Layout: inv.Layout, Registry: map[string]storefmt.Registration{}}
	for _, rec := range slices.Concat(named, inv.unnamedPrivate(named)) {
		s := inv.segment(rec)
		i := slices.IndexFunc(s.Copies, func(c *Copy) bool {
			return c.own && c.id == rec.UploadID && !c.Registration.Apart
		})
		if i < 0 || !inv.leavesToHistory(rec) || !inv.lineage.MayHave(s.epoch, s.End) {
			continue
		}
		m.Records = append(m.Records, rec)
		id := rec.Incarnation.String()
		m.Registry[id] = cmp.Or(m.Registry[id], *s.Copies[i].Registration) // only a manifest has the whole entry
		if rec.Shared() {
			inv.keptRefs[rec.Hold] = true
		}
	}
	if len(m.Records) == 0 {
		return
	}
	slices.SortFunc(m.Records, func(a, b marker.Marker) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.UploadID, b.UploadID))
	})
	// The epochs show on which lineage these records were deleted, so they must include the last one.
	last := m.Records[len(m.Records)-1]
	epochs := FormatEpochs(tail.Epochs{{Epoch: inv.segment(last).epoch, Start: last.End}})
	if slices.Contains(named, last) {
		epochs = own.manifest.Files[storefmt.LeaderEpochFile]
	}
	m.Files = map[string][]byte{storefmt.TopicFile: inv.Files()[storefmt.TopicFile], storefmt.LeaderEpochFile: epochs}
	inv.BelowStart = m
}

// leavesToHistory reports whether an upload has deleted records that the log's segments lack, and no
// others that they lack. An upload that crosses the log start offset qualifies if the log begins with
// a later segment, such as that of a new replica, which never had the deleted records.
func (l *Log) leavesToHistory(rec marker.Marker) bool {
	if rec.End < l.Start {
		return true
	}
	if rec.Start >= l.Start {
		return false
	}

	// A restore may end the log at a conflict, and then drops the whole segment that contains it.
	losses := Losses(l.Findings())
	if hasConflict(losses) {
		return false
	}
	return l.supersedes(rec, losses) && rec.Start < l.Segments[0].Start
}

// unnamedPrivate returns the private uploads of the query's volume that no manifest names, and whose
// leader epochs are known. Kafka can remove a segment before a manifest has it. The restored directory
// may then get a new incarnation, and the orphan sweep would leave such an upload in the store.
func (inv *inventory) unnamedPrivate(named []marker.Marker) (markers []marker.Marker) {
	isNamed := map[marker.UploadID]bool{}
	for _, rec := range named {
		isNamed[rec.UploadID] = true
	}
	for _, s := range inv.segments {
		for _, c := range s.Copies {
			unnamed := !isNamed[c.id] && !inv.ownKept[c.id]
			if c.own && !c.Marker.Shared() && unnamed && s.epoch != tail.NoEpoch {
				markers = append(markers, c.Marker)
			}
		}
	}
	return markers
}

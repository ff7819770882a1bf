package catalog

import (
	"cmp"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// findBelowStart sets [OwnObjects.BelowStart].
func (f *ownFinder) findBelowStart() {
	own := f.own
	if own == nil || own.topic != f.log.TopicID || !own.volume.HasBackup() || own.volume.Clone() || f.log.Compacted {
		return
	}
	named := own.markers()
	m := &bucket.Manifest{Path: f.q.name, Layout: f.layout, Registry: map[string]bucket.Registration{}}
	for _, rec := range slices.Concat(named, f.unnamedPrivate(named)) {
		s := f.segments.of(rec)
		i := slices.IndexFunc(s.Copies, func(c *Copy) bool {
			return c.own && c.id == rec.UploadID && !c.Registration.Apart
		})
		if i < 0 || !f.log.leavesToHistory(rec) || !f.log.kafka.Epochs.MayHave(s.epoch, s.End) {
			continue
		}
		m.Records = append(m.Records, rec)
		id := rec.Incarnation.String()
		m.Registry[id] = cmp.Or(m.Registry[id], *s.Copies[i].Registration) // only a manifest has the whole entry
		if rec.Shared() {
			f.kept[rec.RefID] = true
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
	epochs := kafka.FormatEpochs(kafka.Epochs{{Epoch: f.segments.of(last).epoch, Start: last.End}})
	if slices.Contains(named, last) {
		epochs = own.manifest.Files[bucket.LeaderEpochFile]
	}
	m.Files = map[string][]byte{bucket.TopicFile: f.log.Kafka().Files()[bucket.TopicFile], bucket.LeaderEpochFile: epochs}
	f.objects.BelowStart = m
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
func (f *ownFinder) unnamedPrivate(named []marker.Marker) (markers []marker.Marker) {
	isNamed := map[marker.UploadID]bool{}
	for _, rec := range named {
		isNamed[rec.UploadID] = true
	}
	for _, s := range f.segments {
		for _, c := range s.Copies {
			unnamed := !isNamed[c.id] && !f.ownKept[c.id]
			if c.own && !c.Marker.Shared() && unnamed && s.epoch != kafka.NoEpoch {
				markers = append(markers, c.Marker)
			}
		}
	}
	return markers
}

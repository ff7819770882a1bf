package catalogtest

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/marker"
)

// History is the period of all history manifests.
const History = 24 * time.Hour

// Remove moves the log start offset to a segment boundary, as retention did some time ago. It trims
// the leader epochs, and stores a history manifest for the removed uploads.
func (l *Log) Remove(start uint64, age time.Duration) *Log {
	removed := slices.DeleteFunc(slices.Clone(l.Markers), func(rec marker.Marker) bool {
		return rec.Start < l.Start || rec.Start >= start
	})
	l.Start = start
	if !l.RemoteStorage {
		l.trimEpochs()
	}
	if len(removed) > 0 {
		l.putHistory(removed, age)
	}
	return l
}

// RemoveManually moves one upload to the history, and leaves the log start offset as it is.
func (l *Log) RemoveManually(start uint64, age time.Duration) *Log {
	i := slices.IndexFunc(l.Markers, func(rec marker.Marker) bool { return rec.Start == start })
	l.putHistory(l.Markers[i:i+1], age)
	l.Markers = slices.Delete(l.Markers, i, i+1)
	return l
}

func (l *Log) putHistory(removed bucket.Markers, age time.Duration) {
	at := time.Now().Add(-age)
	m := bucket.FinalManifest{
		Volume: l.r.Owner.Volume, Home: bucket.JoinKey(Prefix, l.r.Name), Cluster: Cluster, Removed: at, Until: at.Add(History), LogStart: l.Start,
		History:  &bucket.History{Began: at, Times: slices.Repeat([]time.Time{at}, len(removed))},
		Manifest: bucket.Manifest{Path: l.reg.Path, Files: l.files(), Records: removed, Registry: l.registry()},
	}
	id := bucket.NewHistoryID(bucket.HashPartition(l.topic, l.reg.Path))
	l.r.b.Object(bucket.HistoryPrefix(Prefix, l.r.Name)+id.String(), l.r.b.must(bucket.EncodeManifest(m)), nil)
}

// Attach adds the shared uploads of another log as attached segments. It creates no references.
func (l *Log) Attach(source *Log, shift kafka.Shift) *Log {
	inc := marker.NewIncarnation()
	reg := l.reg
	reg.Prefix = bucket.PartitionKey(Prefix, l.r.Name, reg.Path, inc)
	reg.Shared = source.reg.Shared
	reg.Shift = shift
	l.attached = map[string]bucket.Registration{inc.String(): reg}
	for _, rec := range source.Markers {
		rec.Incarnation = inc
		rec.RefID = marker.NewRefID()
		l.Markers = append(l.Markers, rec)
	}
	return l
}

func (l *Log) registry() map[string]bucket.Registration {
	all := map[string]bucket.Registration{l.inc.String(): l.reg}
	for inc, reg := range l.attached {
		reg.SourceEnd = l.SourceEnd
		all[inc] = reg
	}
	return all
}

// trimEpochs drops the leader epochs below the log start offset.
func (l *Log) trimEpochs() {
	for len(l.Epochs) > 1 && l.Epochs[1][1] <= l.Start {
		l.Epochs = l.Epochs[1:]
	}
	l.Epochs = slices.Concat([][2]uint64{{l.Epochs[0][0], l.Start}}, l.Epochs[1:])
}

// FinalManifest stores the final manifest of a partition without uploads, and returns its key.
func (r *Replica) FinalManifest(partition string, id bucket.FinalManifestID, moved bool) string {
	m := bucket.FinalManifest{
		Cluster: Cluster, Removed: time.Now(), Until: time.Now().Add(History), Moved: moved,
		Manifest: bucket.Manifest{Path: partition, Files: (&Log{topic: r.Topic}).files()},
	}
	key := bucket.FinalManifestKey(Prefix, r.Name, id)
	r.b.Object(key, r.b.must(bucket.EncodeManifest(m)), nil)
	return key
}

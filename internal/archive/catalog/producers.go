package catalog

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/segment"
)

// addSnapshot takes the producer snapshot of a manifest that is on the log's lineage.
func (l *Log) addSnapshot(m *storefmt.Manifest) {
	l.largeSnapshots = l.largeSnapshots || m.SnapshotOmitted
	if snapshot := m.Files[segment.FormatBaseOffset(m.Next)+snapshotSuffix]; len(snapshot) > 0 {
		l.snapshots[m.Next] = snapshot
	}
}

// CheckProducerState finds out what Kafka does without a snapshot that the manifests have omitted. It
// sets [Log.RebuildsSnapshot], or adds a finding if the last segment is not enough for that.
func (l *Log) CheckProducerState(ctx context.Context) error {
	if !l.largeSnapshots || len(l.Segments) == 0 || l.HasSnapshot() {
		return nil
	}
	last := l.Segments[len(l.Segments)-1]
	files, err := l.storedSidecars(ctx, last)
	if err != nil && !errors.Is(err, errSidecar) {
		return err
	}

	// Kafka discards a snapshot at or below the log start offset.
	hasPrevious := len(files[snapshotSuffix]) > 0 && last.Start > l.Start
	l.RebuildsSnapshot = hasPrevious || max(last.Start, l.Start) == 0
	if l.RebuildsSnapshot {
		return nil
	}
	l.add(LeftOut, l.Start, l.Next-1, "the state of the producers is not restored, because the store has no usable producer snapshot for offset %d. "+
		"Kafka rebuilds it at startup from up to all records, and may accept a duplicate from a producer that has no record from offset %d on", l.Next, l.Start)
	return nil
}

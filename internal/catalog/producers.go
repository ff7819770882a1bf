package catalog

import (
	"context"
	"errors"

	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
)

// snapshots are the producer snapshots from the manifests that are on a log's lineage.
type snapshots struct {
	at      map[uint64][]byte // by offset
	omitted bool              // a manifest has omitted its snapshot
}

func (s *snapshots) add(m *bucket.Manifest) {
	s.omitted = s.omitted || m.SnapshotOmitted
	if snapshot := m.Files[segment.FormatBaseOffset(m.Next)+bucket.SnapshotSuffix]; len(snapshot) > 0 {
		s.at[m.Next] = snapshot
	}
}

// CheckProducerState finds out what Kafka does without a snapshot that the manifests have omitted. It
// reports whether Kafka rebuilds the snapshot from the last segment at startup, and adds a finding if
// that segment is not enough.
func (r *Reader) CheckProducerState(ctx context.Context) (rebuilds bool, err error) {
	if !r.kafka.snapshots.omitted || len(r.Segments) == 0 || r.Kafka().HasSnapshot() {
		return false, nil
	}
	last := r.Segments[len(r.Segments)-1]
	files, err := r.copies.storedSidecars(ctx, last)
	if err != nil && !errors.Is(err, errSidecar) {
		return false, err
	}

	// Kafka discards a snapshot at or below the log start offset.
	hasPrevious := len(files[bucket.SnapshotSuffix]) > 0 && last.Start > r.Start
	if hasPrevious || max(last.Start, r.Start) == 0 {
		return true, nil
	}
	r.add(LeftOut, r.Start, r.Next-1, "the state of the producers is not restored, because the store has no usable producer snapshot for offset %d. "+
		"Kafka rebuilds it at startup from up to all records, and may accept a duplicate from a producer that has no record from offset %d on", r.Next, r.Start)
	return false, nil
}

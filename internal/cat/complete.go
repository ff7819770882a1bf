package cat

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/catalog"
)

// Complete reports false if the output may lack records that were asked for, or has records that
// could not be decoded.
func (r *Report) Complete() bool {
	incomplete := func(p Partition) bool {
		return p.Err != nil || p.Undecoded.Records > 0 || slices.ContainsFunc(p.Findings, mayHideRecords)
	}
	return !slices.ContainsFunc(r.Findings, mayHideRecords) && !slices.ContainsFunc(r.Partitions, incomplete)
}

func mayHideRecords(f catalog.Finding) bool {
	// An unusable manifest or tail index may hide any offsets.
	anyOffsets := f.Kind.Severity() != catalog.Notice && f.To == catalog.Unbounded
	return anyOffsets || f.Kind == catalog.RemoteStorage
}

// lacks fails with a partitionError if a log that was read to its end may lack requested records.
func (s *Selection) lacks(ctx context.Context, l *catalog.Log) error {
	t := cmp.Or(s.topic.kafka, &catalog.Topic{}) // only its records can show that an Iggy log is complete
	if t.Coverage(catalog.NumberOf(l.Name)) == catalog.Omitted && l.Watermark > l.End() {
		return partitionErrorf("offsets %d to %d are missing: the partition is new, or tiering is off for its topic", l.End(), l.Watermark-1)
	}

	stored, err := s.stored()
	if err != nil {
		return err
	}
	if text := stored.Lacks(ctx, *t, l); text != "" {
		return partitionError{errors.New(text)}
	}
	return nil
}

// Pending returns the number of partitions for which the backup has yet to store records before [Options.Until], and
// may still do so in time.
func (s *Selection) Pending(ctx context.Context) (pending int, err error) {
	t := s.topic.kafka
	if t == nil || s.Options.Until.IsZero() || t.AllHave(catalog.NoBackup) {
		return 0, nil
	}
	stored, err := s.stored()
	if err != nil || stored.Newest == nil || time.Since(s.Options.Until).Abs() > stored.AnnouncedLoss() {
		return 0, err
	}
	if saved := stored.Newest.State.Topic(t.ID); saved != nil && saved.Untiered {
		return 0, nil
	}

	for _, number := range s.topic.numbers {
		q := catalog.ReadQuery{Partition: t.Partition(number)}
		q.Seek = catalog.Seek{Time: s.Options.Until.UnixMicro(), TrustManifests: true}
		l, err := s.catalog.Log(ctx, q)
		if err != nil {
			return 0, err
		}
		if stored.MayComplete(ctx, *t, l) {
			pending++
		}
	}
	return pending, nil
}

package seed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/reader"
	"github.com/tierfs/tierfs/marker"
)

// saveOpenTransactions writes start files for the segments of a seeded partition in which open
// transactions begin. Kafka looks up such a transaction's first offset when it opens the log. For a
// new replica it does so on its only metadata thread, which must not wait for the store.
func (s *seeding) saveOpenTransactions(ctx context.Context) error {
	m := &s.manifest
	open, err := reader.ReadSnapshot(s.dir.FD, m.Next)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, kafka.ErrCorrupt): // Kafka discards it too, and replays the log from an earlier one
		s.opt.Log.Warn("the broker will need the store to open a seeded partition", "partition", m.Path, "err", err)
		return nil
	case err != nil:
		return err
	}
	offsets := map[int][]uint64{} // by the index of the segment
	for _, t := range open {
		// Kafka reads at the log start if retention has deleted the transaction's first records.
		if i := slices.IndexFunc(m.Records, func(r marker.Marker) bool { return r.End >= t.FirstOffset }); i >= 0 {
			offsets[i] = append(offsets[i], max(t.FirstOffset, m.Records[i].Start))
		}
	}
	for i, in := range offsets {
		if err := s.saveLookupRanges(ctx, m.Records[i], in); err != nil {
			return fmt.Errorf("%s: fetch the beginning of the open transaction at offset %d: %w", m.Path, in[0], err)
		}
	}
	return nil
}

// saveLogStart writes a start file for the first segment of an attached partition. The high
// watermark of a new log is its start offset, and the leader looks up that offset on the metadata
// thread.
func (s *seeding) saveLogStart(ctx context.Context) error {
	if s.Mode != ModeAttach || !s.opt.HasCache || len(s.manifest.Records) == 0 {
		return nil
	}
	first := s.manifest.Records[0]
	local, err := LocalStarts(s.dir.FD, ".")
	isEarlier := func(start uint64) bool { return start < first.Start }
	if err != nil || first.Flags&marker.FlagBlockChecksums != 0 || slices.ContainsFunc(local, isEarlier) {
		return err
	}
	if err := s.saveLookupRanges(ctx, first, []uint64{first.Start}); err != nil {
		return fmt.Errorf("%s: fetch the first batch: %w", s.Name, err)
	}
	return nil
}

// saveLookupRanges writes a start file with the ranges that Kafka reads to find these offsets in a
// remote segment.
func (s *seeding) saveLookupRanges(ctx context.Context, rec marker.Marker, offsets []uint64) error {
	dir := s.dir.FD
	content, err := s.opt.Reader.FetchSeededStartFile(ctx, dir, rec, offsets)
	if objstore.IsObjectFault(err) { // [Seeder.Build] then tries another copy
		return share.NotAdoptableError{rec.UploadID: err}
	}
	if err != nil {
		return err
	}
	name, _ := backing.StartName(backing.SegmentName(rec.Start))
	return s.opt.Disk.Step("plant:start", func() error { return durable.WriteFile(dir, name, content, 0o644) })
}

package reader

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/linux/durable"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Kafka reads a few pages of a sealed segment at startup if a transaction is open in it; see
// start_transactions.go. An eviction saves these pages in a start file next to the segment (see
// [backing.NewStartFile]), so that the broker can start without the store.

// StartFiles keeps the start files in step with the names of their segments, and serves reads from
// them. Without its start file a segment is read from the store, so failures are only logged.
type StartFiles struct {
	disk   *disk.Disk
	broker func() *layout.Broker
	log    *slog.Logger

	noIndexLog rate.Sometimes
}

// Build returns the content of a segment's start file. offsets are those that Kafka looks up
// in the segment.
func (s *StartFiles) Build(dir int, rec marker.Marker, log io.ReaderAt, offsets []uint64) ([]byte, error) {
	_, ranges, err := s.ranges(dir, rec, log, offsets)
	if err != nil {
		return nil, err
	}
	return backing.NewStartFile(rec, log, ranges)
}

// BuildLocal is Build for a local file, which the disk may have damaged since its upload. It verifies
// the batches that the start file has parts of, because the start file outlives the local file.
func (s *StartFiles) BuildLocal(dir int, rec marker.Marker, log io.ReaderAt, offsets []uint64) ([]byte, error) {
	index, ranges, err := s.ranges(dir, rec, log, offsets)
	if err == nil && rec.Flags&marker.FlagBlockChecksums == 0 {
		err = verifyRanges(index, log, rec, ranges, s.broker().Format())
	}
	if err != nil {
		return nil, err
	}
	return backing.NewStartFile(rec, log, ranges)
}

// ranges returns the index of a segment, and the ranges that the broker reads at startup.
func (s *StartFiles) ranges(dir int, rec marker.Marker, log io.ReaderAt, offsets []uint64) (index []byte, ranges []layout.Range, err error) {
	broker := s.broker()
	index, err = durable.ReadFile(dir, segment.FormatBaseOffset(rec.Start)+broker.IndexSuffix(), maxIndex)
	if err != nil {
		return nil, nil, err
	}

	ranges, err = lookupRanges(index, log, rec, offsets)
	return index, ranges, err
}

// verifyRanges verifies the batches between the index entries that enclose each of the ascending ranges.
func verifyRanges(index []byte, log io.ReaderAt, rec marker.Marker, ranges []layout.Range, format segment.Format) error {
	positions, err := segment.Boundaries(index, rec.Size, format)
	if err != nil {
		positions = []int64{0}
	}
	positions = append(positions, rec.Size)

	verified := int64(0)
	for _, r := range ranges {
		first, _ := slices.BinarySearch(positions, r.Offset+1)
		last, _ := slices.BinarySearch(positions, min(r.Offset+r.Length, rec.Size))
		from, to := max(positions[first-1], verified), positions[last]
		if from >= to {
			continue
		}
		if err := verifyBatches(io.NewSectionReader(log, from, to-from), rec, format); err != nil {
			return err
		}
		verified = to
	}
	return nil
}

// verifyBatches verifies a part of a segment that consists of whole batches.
func verifyBatches(part *io.SectionReader, rec marker.Marker, format segment.Format) error {
	// Walk needs the first base offset. It reports an invalid header itself.
	var base uint64
	_ = segment.Headers(part, 0, part.Size(), format, func(b segment.Batch) error {
		base = b.Base
		return io.EOF
	})

	summary, err := segment.Walk(part, part.Size(), base, format, nil)
	if err == nil && (base < rec.Start || summary.End > rec.End) {
		return fmt.Errorf("%w: the offsets %d to %d are not those of the segment", segment.ErrOrder, base, summary.End)
	}
	return err
}

// noIndexInterval is the minimum time between two messages of WarnNoIndex.
const noIndexInterval = time.Hour

// WarnNoIndex logs that a segment stays local because its index is unusable.
func (s *StartFiles) WarnNoIndex(path string, err error) {
	s.noIndexLog.Do(func() {
		s.log.Warn("segments without a usable index stay local, because the broker's startup would need the store; `tierfs check --deep` says how to repair them",
			"first", path, "err", err, alert.Event())
	})
}

// Remove deletes the start file of a segment that is no longer remote. If that fails, the next scan
// deletes the file, or the next eviction replaces it.
func (s *StartFiles) Remove(dir int, name string) {
	backing, ok := backing.StartName(name)
	if !ok {
		return
	}
	if err := linux.Unlink(dir, backing, 0); err != nil && !errors.Is(err, unix.ENOENT) {
		s.log.Warn("cannot remove a segment's unused startup file", "file", backing, "err", err)
	}
}

// Link gives the start file of a remote segment, if there is one, the name that matches the
// segment's new name. It reports whether the old name can be removed. After a crash, the next scan
// removes a start file that has no segment.
func (s *StartFiles) Link(fromDir int, fromName string, toDir int, toName string) bool {
	target, ok := backing.StartName(toName)
	origin, has := backing.StartName(fromName)
	if !ok || !has {
		return false
	}
	link := func() error { return unix.Linkat(fromDir, origin, toDir, target, 0) }
	err := link()
	if errors.Is(err, unix.EEXIST) { // the start file of the segment that is being replaced
		s.Remove(toDir, toName)
		err = link()
	}
	if err != nil && !errors.Is(err, unix.ENOENT) {
		s.log.Warn("the next broker startup will need the store for a segment", "segment", toName, "err", err)
		return false
	}
	return true
}

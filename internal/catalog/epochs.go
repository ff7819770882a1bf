package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/objstore"
)

// segmentEpochs has the leader epochs that come from the segments and pieces themselves.
type segmentEpochs struct {
	lists []kafka.Epochs // each is a part of one replica's lineage
	// skippedEnd is the offset after the last upload whose epochs were not read, because it is below a
	// replica's start.
	skippedEnd uint64
}

func (se *segmentEpochs) add(list kafka.Epochs) { se.lists = append(se.lists, list) }

// note records the leader epochs in the metadata of a segment's upload.
func (se *segmentEpochs) note(s *Segment, metadata map[string]string) {
	epochs := kafka.ParseEpochList(metadata[layout.LeaderEpochKey])
	if len(epochs) == 0 {
		return
	}
	se.add(epochs)
	s.epoch = epochs.At(s.End)
	if epochs[0].Start > s.Start {
		s.trimmedEpochs = epochs
	}
}

// epochScanner reads the leader epochs that no manifest has from the store. It adds them to epochs, and
// gives each segment that of its last batch.
type epochScanner struct {
	*sources
	epochs *segmentEpochs
}

// scanEpochs reads the epochs of the segments for which neither a manifest nor their metadata has
// all of them. Segments that were stored in the order of their offsets belong to one log, so a binary
// search over each such run needs few requests.
func (sc epochScanner) scanEpochs(ctx context.Context, segments segmentSet) error {
	var unknown, others []*Segment
	floor := sc.scanFloor()
	for _, s := range segments {
		if sc.selectForScan(s, floor) {
			unknown = append(unknown, s)
		} else {
			others = append(others, s)
		}
	}
	slices.SortFunc(unknown, func(a, b *Segment) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), a.Copies[0].stored.Compare(b.Copies[0].stored))
	})
	for len(unknown) > 0 {
		n := 1
		for n < len(unknown) && follows(unknown[n-1], unknown[n], others) {
			n++
		}
		if err := sc.scanRun(ctx, unknown[:n]); err != nil {
			return err
		}
		unknown = unknown[n:]
	}
	return nil
}

// selectForScan reports whether a segment's epochs must be read from its batches. It skips a segment
// below floor, and notes that, so that the query is repeated if the log turns out to begin there.
func (sc epochScanner) selectForScan(s *Segment, floor uint64) bool {
	incomplete := s.epoch == kafka.NoEpoch || s.trimmedEpochs != nil
	readable := len(s.Copies) > 0 && s.Copies[0].verified()
	if !incomplete || !readable {
		return false
	}
	if s.End < floor {
		sc.epochs.skippedEnd = max(sc.epochs.skippedEnd, s.End+1)
		return false
	}
	return true
}

// scanFloor returns the lowest offset whose epoch the query is known to need.
func (sc epochScanner) scanFloor() uint64 {
	if sc.q.readsAll {
		return 0
	}
	return min(sc.highestStart(), sc.q.floor())
}

// highestStart is the highest base offset at which a replica with known epochs begins. Kafka drops
// the epochs below its log start, and segments there are not needed unless the replica has diverged.
func (set *replicaSet) highestStart() (start uint64) {
	for _, r := range set.replicas {
		for _, one := range r.reports {
			if len(one.epochs) > 0 {
				start = max(start, one.start)
			}
		}
	}
	return start
}

// follows reports whether a segment continues the run of another one. A run may cross offsets that
// the cleaner has removed, but not one of the other segments, because the scan would omit its epochs.
// Segments with trimmed epochs are scattered over the log, so they must be adjacent.
func follows(before, s *Segment, others []*Segment) bool {
	if before.End >= s.Start || s.Copies[0].stored.Before(before.Copies[0].stored) {
		return false
	}
	if before.End+1 == s.Start {
		return true
	}
	between := func(o *Segment) bool { return o.End > before.End && o.Start < s.Start }
	return before.trimmedEpochs == nil && s.trimmedEpochs == nil && !slices.ContainsFunc(others, between)
}

func (sc epochScanner) scanRun(ctx context.Context, run []*Segment) error {
	objects := make([]logObject, len(run))
	for i, s := range run {
		c := s.Copies[0]
		objects[i] = logObject{
			size: s.Size,
			log:  &objectReader{ctx: ctx, from: c.segment().Reader(sc.c.opt.Store), size: s.Size},
			index: func() ([]byte, error) {
				files, err := sc.copies.readSidecars(ctx, c)
				if errors.Is(err, errSidecar) { // the scan then begins at the first batch
					err = nil
				}
				return files[bucket.IndexSuffix], err
			},
		}
	}
	epochs, err := epochsOf(objects)
	switch {
	case err == nil:
	case !objstore.IsObjectFault(err) && !errors.Is(err, segment.ErrTorn) && !errors.Is(err, segment.ErrNotBatch):
		return fmt.Errorf("read the leader epochs: %w", err)
	case len(run) > 1: // find the unreadable segments
		return cmp.Or(sc.scanRun(ctx, run[:len(run)/2]), sc.scanRun(ctx, run[len(run)/2:]))
	default:
		s := run[0]
		s.lost = fmt.Sprintf("%s%s: %v", s.Copies[0].stem, bucket.LogSuffix, err)
		s.Copies = s.Copies[1:]
		s.damaged = true
		if len(s.Copies) > 0 {
			return sc.scanRun(ctx, run)
		}
		return nil
	}
	sc.epochs.add(epochs)
	run[0].firstBatch = epochs.FirstOffset()
	for _, s := range run {
		s.epoch = epochs.At(s.End)
	}
	return nil
}

// readRemovedEpochs finds the leader epochs of the wanted records below the log start offset, which
// Kafka has dropped from its own file. For a compacted log, it also finds out which segments are
// complete.
func (sc epochScanner) readRemovedEpochs(ctx context.Context, segments segmentSet, of map[*upload]*Segment, compacted bool) error {
	var trimmed uint64
	for _, one := range sc.reports() {
		trimmed = max(trimmed, one.start, one.epochs.FirstOffset())
	}
	for _, h := range sc.histories { // an operator can also remove segments above the log start
		if n := len(h.Manifest.Records); n > 0 && !h.History.Cleaned {
			trimmed = max(trimmed, h.Manifest.Records[n-1].End+1)
		}
	}
	wanted := span{sc.q.floor(), trimmed}
	if err := sc.readPieceEpochs(ctx, wanted); err != nil {
		return err
	}
	switch {
	case compacted && sc.q.includeRemoved:
		wanted.next = Unbounded
	case compacted && sc.q.fallback:
		wanted = span{0, Unbounded}
	}
	var probes []*probe
	for _, s := range segments {
		if s.named && len(s.Copies) > 0 && wanted.from < wanted.next && wanted.overlaps(hole{s.Start, s.End}) {
			probes = append(probes, &probe{upload: s.Copies[0].upload})
		}
	}
	err := each(ctx, probes, func(ctx context.Context, p *probe) (err error) {
		p.info, p.err = sc.c.opt.Store.Head(ctx, p.stem+bucket.LogSuffix)
		if objstore.IsObjectFault(p.err) { // a read of the segment reports it
			return nil
		}
		return p.err
	})
	for _, p := range probes {
		if p.err != nil || p.info.Size == 0 {
			continue
		}
		s := of[p.upload]
		value, recorded := p.info.Metadata[bucket.CompactedKey]
		s.compacted.Store(&value)
		beforeCompaction := !recorded && s.shift == 0 && sc.q.usesVersions()
		s.complete = s.complete || value == bucket.CompactedComplete || beforeCompaction
		if s.shift == 0 {
			sc.epochs.note(s, p.info.Metadata)
		}
	}
	return err
}

// readPieceEpochs adds the leader epochs of the pieces with some offsets. An index has only the last
// epoch of a piece, so it reads each piece that does not continue one with the same epoch.
func (sc epochScanner) readPieceEpochs(ctx context.Context, wanted span) error {
	if wanted.from >= wanted.next {
		return nil
	}
	for _, t := range slices.Concat(sc.tails, sc.removedTails) {
		var previous tail.Piece
		var found epochScan
		for _, piece := range t.Pieces {
			if !wanted.overlaps(hole{piece.From, piece.Next - 1}) {
				continue
			}
			if piece.From != previous.Next || previous.Size == 0 {
				sc.epochs.add(found.found)
				found = epochScan{}
			} else if piece.Epoch == previous.Epoch && len(found.found) > 0 {
				previous = piece
				continue
			}
			previous = piece
			data, err := t.backup.ReadPiece(ctx, sc.c.opt.Store, t.view.Index, piece)
			if objstore.IsObjectFault(err) { // a read of the tail reports it
				previous = tail.Piece{}
			} else if err != nil {
				return err
			}
			found.seeBatches(data)
		}
		sc.epochs.add(found.found)
	}
	return nil
}

package catalog

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafkalog"
	"github.com/tierfs/tierfs/internal/format/objread"
	"github.com/tierfs/tierfs/internal/format/storefmt"
	"github.com/tierfs/tierfs/internal/format/tail"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/objstore"
)

// For backup.history, the store keeps the segments and pieces that Kafka has removed. This file adds
// them to the inventory of a query that reaches below the log start offset. To all other queries, a
// history manifest is evidence of that offset, and says which uploads need no request.

// removedRecords is the part of an inventory that backup.history adds.
type removedRecords struct {
	histories    []*historyManifest
	versions     []*replica     // the earlier versions of a compacted log that the query may use
	removedTails []*tailReplica // they have only pieces
	// oldestKept are the first offsets of the wanted segments and pieces whose period is not over.
	oldestKept map[uint64]bool

	keptRefs   map[marker.RefID]bool    // the references that history manifests and final manifests name
	ownKept    map[marker.UploadID]bool // the uploads in the history of the query's volume
	unwanted   map[string]uint64        // the stems of the uploads to skip, with their value for skippedEnd
	skippedEnd uint64                   // the offset after the last skipped upload below a replica's start
}

// historyManifest is one history manifest of the queried partition.
type historyManifest struct {
	*storefmt.FinalManifest
	volume  *Volume
	object  objstore.Info
	problem *Finding
}

// removedAt returns the time from which the period of the i-th upload counts.
func (h *historyManifest) removedAt(i int) time.Time {
	if i < len(h.History.Times) {
		return h.History.Times[i]
	}
	return h.Removed
}

// errSkipped reports that a log needs uploads that were skipped, or their leader epochs. That happens
// if the replica that has removed them had diverged.
var errSkipped = errors.New("the log needs removed segments")

// floor returns the lowest offset that the query wants although Kafka has removed it, or [Unbounded].
func (q Query) floor() uint64 {
	switch {
	case q.KeepStart:
		return *q.Start
	case q.IncludeRemoved:
		return 0
	}
	return Unbounded
}

// findHistory reads the partition's history manifests, and collects its removed pieces.
func (inv *inventory) findHistory(ctx context.Context) error {
	inv.removedRecords = removedRecords{
		oldestKept: map[uint64]bool{}, keptRefs: map[marker.RefID]bool{}, ownKept: map[marker.UploadID]bool{}, unwanted: map[string]uint64{},
	}
	var all []*historyManifest
	for _, v := range inv.c.volumes {
		inv.findRemovedPieces(v)
		for _, o := range v.history[storefmt.HashPartition(inv.TopicID, inv.Name)] {
			isReplica := inv.mayUse(v) && !inv.clones[v]
			if (v == inv.q.Volume || isReplica) && inv.q.unusable[o.Key] == "" {
				all = append(all, &historyManifest{volume: v, object: o})
				inv.setHistoryHint()
			}
		}
	}
	err := each(ctx, all, func(ctx context.Context, h *historyManifest) (err error) {
		h.FinalManifest, h.problem, err = readManifest[storefmt.FinalManifest](ctx, inv.c.opt.Store, h.object)
		return err
	})
	for _, h := range all {
		if h.problem != nil && inv.q.IncludeRemoved {
			inv.add(h.problem.Kind, 0, Unbounded, "%s", h.problem.Text)
		}
		if h.FinalManifest == nil || h.History == nil {
			continue
		}
		if topicIn(h.Manifest.Files) != inv.TopicID || !(&removal{cluster: h.Cluster}).inCluster(inv.q.Cluster) {
			continue
		}
		inv.histories = append(inv.histories, h)
		if !h.History.Cleaned {
			state := &report{at: stamp{h.Removed, h.object.Modified}, start: h.LogStart, epochs: epochsIn(h.Manifest.Files), atRemoval: true}
			inv.noteManualRemoval(h)
			inv.removed = append(inv.removed, state)
			inv.lineageParts = append(inv.lineageParts, state.epochs)
		}
		if inv.q.floor() != Unbounded {
			for _, list := range h.History.TrimmedEpochs {
				inv.lineageParts = append(inv.lineageParts, parseEpochList(list))
			}
		}
	}
	return err
}

// findRemovedPieces collects the wanted pieces from the history in a volume's tail indexes.
func (inv *inventory) findRemovedPieces(v *Volume) {
	for _, b := range v.backups {
		view := b.view.Load()
		for _, r := range view.removals[inv.Name] {
			if r.TopicID != inv.TopicID || len(r.Pieces) == 0 || !inv.mayUseBackup(b, view) {
				continue
			}
			inv.setHistoryHint()
			wanted := inv.q.IncludeRemoved || inv.q.KeepStart
			if r.Cleaned {
				wanted = inv.q.usesVersions()
			}
			if !wanted {
				continue
			}
			if len(r.LostEpochs) > 0 && inv.q.Point.End > 0 {
				inv.lostRecords = true
				inv.lineageParts = append(inv.lineageParts, r.LostEpochs)
			}
			inv.removedTails = append(inv.removedTails, &tailReplica{Partition: &tail.Partition{Pieces: r.Pieces, Replaced: r.Replaced}, backup: b, view: view})
			if inv.q.unusable[b.PackKey(r.Pieces[0].Pack)] != whyDeleted {
				inv.noteKept(r.Pieces[0].From, r.Removed, r.Until.Sub(r.Removed))
			}
		}
	}
}

// setHistoryHint sets [Log.HistoryHint] for a partition that has a history.
func (inv *inventory) setHistoryHint() {
	if !inv.q.IncludeRemoved {
		inv.HistoryHint = "; backup.history may have them, and `cat` and `attach` read it with --include-removed"
	}
}

// noteKept adds to oldestKept. It omits what is about to expire, because the replicas remove their
// segments at different times, and the next records may be gone already.
func (inv *inventory) noteKept(offset uint64, removed time.Time, period time.Duration) {
	if inv.c.opt.Now.Sub(removed) < period-min(period/10, 15*time.Minute) {
		inv.oldestKept[offset] = true
	}
}

// addRemoved adds the wanted segments of the history manifests, and notes the others as unwanted.
func (inv *inventory) addRemoved(ctx context.Context) error {
	for _, h := range inv.histories {
		cleaned := h.History.Cleaned
		// The manifest's leader epochs may be those of another time than each of its segments.
		r := &replica{volume: h.volume, directory: &directory{}, manifest: new(h.Manifest), reports: []*report{{}}}
		locations := inv.locationsOf(r)
		r.manifest.Records = nil
		for i, rec := range h.Manifest.Records {
			inv.keptRefs[rec.Hold] = true
			if h.volume == inv.q.Volume {
				inv.ownKept[rec.UploadID] = true
			}
			switch at := locations[rec.Incarnation]; {
			// A version stays whole: its segment at the floor may end earlier, because it is cleaned.
			case cleaned && inv.q.usesVersions(), !cleaned && rec.End >= inv.q.floor():
				r.manifest.Records = append(r.manifest.Records, rec)
				inv.noteKept(rec.Start, h.removedAt(i), h.Until.Sub(h.Removed))
			case len(at) == 0 || inv.q.readsAll:
			case !cleaned:
				inv.unwanted[at[0].Stem(rec)] = rec.End + 1
			case inv.hasReplaced(h.volume, rec):
				inv.unwanted[at[0].Stem(rec)] = 0
			}
		}
		if cleaned && inv.q.usesVersions() {
			inv.Compacted = true
			inv.versions = append(inv.versions, r)
		}
		if err := inv.addNamed(ctx, r); err != nil {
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
func (inv *inventory) skipsRemoved(u *upload) bool {
	end, unwanted := inv.unwanted[u.stem]
	// A restore has to release a reference whose tombstone was lost with the disk.
	unnamed := func(r ref) bool { return !inv.keptRefs[r.id] }
	if end > 0 && inv.q.Volume != nil && !inv.ownKept[u.id] && slices.ContainsFunc(u.refs, unnamed) {
		return false
	}
	inv.skippedEnd = max(inv.skippedEnd, end)
	return unwanted
}

// readRemovedEpochs finds the leader epochs of the wanted records below the log start offset, which
// Kafka has dropped from its own file. For a compacted log, it also finds out which segments are
// complete.
func (inv *inventory) readRemovedEpochs(ctx context.Context) error {
	var trimmed uint64
	for _, one := range inv.reports() {
		trimmed = max(trimmed, one.start, one.epochs.FirstOffset())
	}
	for _, h := range inv.histories { // an operator can also remove segments above the log start
		if n := len(h.Manifest.Records); n > 0 && !h.History.Cleaned {
			trimmed = max(trimmed, h.Manifest.Records[n-1].End+1)
		}
	}
	wanted := span{inv.q.floor(), trimmed}
	if err := inv.readPieceEpochs(ctx, wanted); err != nil {
		return err
	}
	switch compacted := inv.isCompacted(); {
	case compacted && inv.q.IncludeRemoved:
		wanted.next = Unbounded
	case compacted && inv.q.fallback:
		wanted = span{0, Unbounded}
	}
	var probes []*probe
	for _, s := range inv.segments {
		if s.named && len(s.Copies) > 0 && wanted.from < wanted.next && wanted.overlaps(hole{s.Start, s.End}) {
			probes = append(probes, &probe{upload: s.Copies[0].upload})
		}
	}
	err := each(ctx, probes, func(ctx context.Context, p *probe) (err error) {
		p.info, p.err = inv.c.opt.Store.Head(ctx, p.stem+storefmt.LogSuffix)
		if objread.IsObjectFault(p.err) { // a read of the segment reports it
			return nil
		}
		return p.err
	})
	for _, p := range probes {
		if p.err != nil || p.info.Size == 0 {
			continue
		}
		s := inv.of[p.upload]
		value, compacted := p.info.Metadata[storefmt.CompactedKey]
		s.compacted.Store(&value)
		beforeCompaction := !compacted && s.shift == 0 && inv.q.usesVersions()
		s.complete = s.complete || value == storefmt.CompactedComplete || beforeCompaction
		if s.shift == 0 {
			inv.noteEpochs(s, p.info.Metadata)
		}
	}
	return err
}

// readPieceEpochs adds the leader epochs of the pieces with some offsets. An index has only the last
// epoch of a piece, so it reads each piece that does not continue one with the same epoch.
func (inv *inventory) readPieceEpochs(ctx context.Context, wanted span) error {
	if wanted.from >= wanted.next {
		return nil
	}
	for _, t := range slices.Concat(inv.tails, inv.removedTails) {
		var previous tail.Piece
		var found epochScan
		for _, piece := range t.Pieces {
			if !wanted.overlaps(hole{piece.From, piece.Next - 1}) {
				continue
			}
			if piece.From != previous.Next || previous.Size == 0 {
				inv.lineageParts = append(inv.lineageParts, found.found)
				found = epochScan{}
			} else if piece.Epoch == previous.Epoch && len(found.found) > 0 {
				previous = piece
				continue
			}
			previous = piece
			data, err := t.backup.ReadPiece(ctx, inv.c.opt.Store, t.view.Index, piece)
			if objread.IsObjectFault(err) { // a read of the tail reports it
				previous = tail.Piece{}
			} else if err != nil {
				return err
			}
			found.seeBatches(data)
		}
		inv.lineageParts = append(inv.lineageParts, found.found)
	}
	return nil
}

// seeBatches records the epochs of whole batches, up to the first invalid one.
func (e *epochScan) seeBatches(data []byte) {
	in := bufio.NewReader(bytes.NewReader(data))
	for {
		h, err := kafkalog.PeekHeader(in)
		if err != nil {
			return
		}
		e.see(header{base: h.First, epoch: h.Epoch})
		_, _ = in.Discard(int(h.Size)) // the next header then fails
	}
}

package volume

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics/alert"
)

// Kafka removes a segment by renaming N.log to N.log.deleted, and unlinks that file a minute later.
// The log cleaner does so while a .swap file exists. Retention, which also follows DeleteRecords,
// always takes the first segment. Any other segment is removed by a truncation. Its upload has committed
// records, which only a recovery point on their own lineage reads.

// Removals passes the uploads of removed segments to the [history.Keeper], and tells the backup
// about the segments that had no upload. Its methods may be called in parallel.
type Removals struct {
	// Recent has the removed segments of the partitions with a history.
	Recent *history.Recent[*Partition]

	table     *Table
	names     *Namespace
	disk      *disk.Disk
	registry  *backing.Registry
	owner     *ownership.Manager
	keeper    *history.Keeper
	manifests *manifest.Builder
	log       *slog.Logger

	mu   sync.Mutex            // guards seen; a leaf
	seen map[linux.Handle]bool // the N.log.deleted files that this process has renamed
}

// partitionOf returns the partition of a file named N.log.deleted, and N. It returns nil for any
// other file, and if the partition has no history.
func (rs *Removals) partitionOf(n nameIn) (*Partition, uint64) {
	name, deleted := strings.CutSuffix(n.name, history.DeletedSuffix)
	start, isSegment := backing.SegmentBaseOffset(name)
	if !deleted || !isSegment {
		return nil, 0
	}
	return rs.partitionWithHistory(n.dir), start
}

// partitionWithHistory returns the partition in a directory, or nil if it has no history.
func (rs *Removals) partitionWithHistory(d Dir) *Partition {
	p := rs.table.loadedPartition(d.Handle)
	if p == nil || p.Reason() != "" || !rs.hasHistory(p) {
		return nil
	}
	return p
}

// hasHistory reports whether a partition has a history while it is tiered.
func (rs *Removals) hasHistory(p *Partition) bool {
	broker := rs.table.Broker()
	if broker == nil || broker.Kind() != layout.Kafka || !rs.keeper.KeepsHistory(p.Name().Topic) {
		return false
	}
	return !broker.Moving(p.Path()) && !rs.owner.IsClone() && p.TopicID() != ""
}

// noteTrimmedEpochs is called before each rename, with no lock held. If the rename replaces a
// partition's leader epochs, it passes those that Kafka trims to the keeper.
func (rs *Removals) noteTrimmedEpochs(from, to nameIn) {
	if to.name != bucket.LeaderEpochFile || from.dir.Handle != to.dir.Handle {
		return
	}
	p := rs.partitionWithHistory(to.dir)
	if p == nil {
		return
	}

	files, errFiles := p.files.Read(to.dir.FD)
	next, errNext := disk.ReadSmallFile(from.dir.FD, from.name)
	if err := errors.Join(errFiles, errNext); err != nil {
		rs.log.Info("cannot read the leader epochs; the history may report a leader change as unconfirmed", "partition", p.Path(), "err", err)
		return
	}
	trimmed := history.TrimmedEpochs(files[to.name], next)
	if trimmed == "" {
		return
	}

	m := bucket.Manifest{Path: p.Path(), Layout: layout.Kafka, Files: map[string][]byte{bucket.TopicFile: files[bucket.TopicFile]}}
	rs.keeper.Note(history.Removal{Cluster: rs.cluster(), Manifest: m, TrimmedEpochs: trimmed})
}

// A removal is a rename to N.log.deleted, or a manual removal, that is in progress. Its methods do
// nothing if it is nil.
type removal struct {
	*Removals
	p       *Partition
	dir     Dir
	segment history.RemovedSegment
	file    *File
	cause   endCause         // byRetention, byTruncation or byOperator
	version *bucket.Manifest // the compacted log before the removal; it may be nil
	release func()
}

// before is called before each rename, with no lock held. It returns nil unless the rename removes a
// segment of a partition with a history.
func (rs *Removals) before(from, to nameIn) *removal {
	p, start := rs.partitionOf(to)
	if p == nil || from.dir.Handle != to.dir.Handle || from.name+history.DeletedSuffix != to.name {
		return nil
	}
	rs.beforeUnlink(to.dir, to.name) // the file of the cleaner's previous pass may still have the name
	return rs.begin(&removal{Removals: rs, p: p, dir: to.dir, cause: byRetention}, start)
}

// begin completes the removal of the segment at a base offset. It returns nil if there is none.
func (rs *Removals) begin(r *removal, start uint64) *removal {
	p := r.p
	if !r.locate(start) {
		return nil
	}
	// Only a manifest makes the cleaner's output usable, so retention keeps a version too.
	unswapped := r.segment.Cleaned && rs.table.compaction.takeUnswapped(p)
	fromStart := !r.segment.Cleaned && r.cause != byTruncation
	if unswapped || (fromStart && p.Compacted() && !rs.Recent.IsDeleting(p)) {
		r.release = rs.keeper.RetainAll()
		var err error
		r.version, err = rs.table.compaction.version(p, unswapped)
		if err != nil && !manifest.Identified(r.version) {
			rs.log.Error("cannot describe a compacted log; this version of it is not kept", "partition", p.Path(), "err", err, alert.Event())
		}
	}
	return r
}

// locate describes the segment from the segment table, and reports whether it is there.
func (r *removal) locate(start uint64) bool {
	r.table.mu.RLock()
	defer r.table.mu.RUnlock()
	i, ok := r.p.segments.find(start)
	if !ok {
		return false
	}
	e := withNext(r.p.segments.entries, i)
	r.file = e.file
	r.segment = history.RemovedSegment{
		Inode: e.file.handle, Start: start, Next: e.next, At: time.Now(),
		Cleaned: len(r.p.cleaner.swaps) > 0, Original: start >= r.table.compaction.checkpoint[r.p.name],
	}
	fromEnd := e.active || (i > 0 && !r.segment.Cleaned)
	if fromEnd && r.cause != byOperator {
		r.cause = byTruncation
	}
	return true
}

func (r *removal) close() {
	if r != nil && r.release != nil {
		r.release()
	}
}

// renamed is called after the rename has succeeded. No upload of the segment can complete any more.
func (r *removal) renamed() {
	if r == nil {
		return
	}
	rec, uploaded := r.file.uploadMarker()
	r.segment.Uploaded = uploaded
	if r.segment.Cleaned {
		r.noteReplaced()
	}
	if r.version != nil {
		r.keeper.Note(history.Removal{Cluster: r.cluster(), Manifest: *r.version, Cleaned: true})
	}
	truncated := r.cause == byTruncation
	if fateOf(r.cause, segmentFacts{}) == objectToHistory && (uploaded || (r.segment.Cleaned && !truncated)) {
		r.note(rec)
	}
	if r.version != nil && r.segment.Cleaned { // after a crash, no file would show this version
		r.keeper.Persist(bucket.HashPartition(r.p.TopicID(), r.p.Path()))
	}
	if r.cause != byOperator {
		r.mu.Lock()
		r.seen[r.segment.Inode] = true
		r.mu.Unlock()
	}
	wasActive := r.segment.Next == 0
	if !truncated && !wasActive {
		r.Recent.Add(r.p, r.segment)
	}
}

// replacedRange is the part of a log in which the segments may be the log cleaner's output.
type replacedRange struct {
	end   uint64
	known bool // end includes the swaps that this process has not seen
}

func (r *removal) noteReplaced() {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	replaced := &r.p.cleaner.replaced
	replaced.end = max(replaced.end, r.segment.Next)
}

// ReplacedBelow returns an offset below which the log cleaner may have replaced the segments of a
// partition with a history. The cleaner's checkpoint shows that only after the pass. An unfinished pass
// from before the first call may have reached the active segment.
func (rs *Removals) ReplacedBelow(p *Partition) uint64 {
	rs.table.mu.Lock()
	defer rs.table.mu.Unlock()
	replaced := &p.cleaner.replaced
	active := p.segments.activeStart()
	if !replaced.known && rs.table.compaction.cleanerProgress(p).InPass {
		replaced.end = active
	}
	replaced.end = min(replaced.end, active) // the log may have been truncated
	replaced.known = true
	return replaced.end
}

// uploadMarker returns the marker of the file, if it has one. The caller holds no lock.
func (f *File) uploadMarker() (rec marker.Marker, ok bool) {
	s := entryWithNext{segmentEntry: segmentEntry{file: f}}.snapshot()
	return s.Record, hasObject(s.State)
}

// note passes the removal to the keeper. rec is valid if the segment is uploaded.
func (r *removal) note(rec marker.Marker) {
	m, err := r.manifest(rec)
	if err != nil {
		r.log.Error("cannot describe a segment that the broker removes; it is not kept", "partition", r.p.Path(), "segment", r.segment.Name(), "err", err, alert.Event())
		return
	}
	removed := history.Removal{Cluster: r.cluster(), Manifest: m, Next: r.segment.Next, Cleaned: r.segment.Cleaned}
	if r.cause != byRetention && !removed.Cleaned { // only retention moves the log start offset
		removed.Next = 0
	}
	r.keeper.Note(removed)
}

// keepUpload durably adds an upload to the history, although the broker has not renamed its segment. The
// caller may hold the lock of a file.
func (rs *Removals) keepUpload(p *Partition, d Dir, rec marker.Marker) {
	if p.Reason() != "" || !rs.hasHistory(p) {
		return
	}
	r := &removal{Removals: rs, p: p, dir: d, cause: byOperator, segment: history.RemovedSegment{Start: rec.Start, Uploaded: true}}
	r.note(rec)
	rs.keeper.Persist(bucket.HashPartition(p.TopicID(), p.Path()))
}

// cluster returns the id of the volume's cluster, or "".
func (rs *Removals) cluster() string { return rs.manifests.Identity().Cluster }

// manifest returns a manifest that has only the removed segment.
func (r *removal) manifest(rec marker.Marker) (m bucket.Manifest, err error) {
	m = bucket.Manifest{Path: r.p.Path(), Layout: layout.Kafka}
	m.Files, err = r.p.files.Read(r.dir.FD)
	if err != nil && !manifest.Identified(&m) {
		return m, err
	}
	if !r.segment.Uploaded {
		return m, nil
	}
	reg, err := r.registry.Lookup(rec)
	m.Records = bucket.Markers{rec}
	m.Registry = map[string]bucket.Registration{rec.Incarnation.String(): reg}
	return m, err
}

// beforeUnlink is called before each unlink, with no lock held. It makes the removal of a segment
// durable. If an earlier process has renamed the segment, its note may have been lost.
func (rs *Removals) beforeUnlink(d Dir, name string) {
	if !strings.HasSuffix(name, bucket.LogSuffix+history.DeletedSuffix) {
		return
	}
	_, inode, err := rs.names.resolve(d, name)
	if err != nil {
		return // the unlink fails too
	}
	rs.mu.Lock()
	seen := rs.seen[inode]
	delete(rs.seen, inode)
	rs.mu.Unlock()
	p, start := rs.partitionOf(nameIn{d, name})
	if p == nil {
		return
	}
	if !seen {
		rs.noteAgain(p, d, start, inode)
	}
	rs.keeper.Persist(bucket.HashPartition(p.TopicID(), p.Path()))
}

// noteAgain notes a segment whose rename this process has not seen.
func (rs *Removals) noteAgain(p *Partition, d Dir, start uint64, inode linux.Handle) {
	f := rs.table.FileOf(inode)
	defer f.Release()
	rec, uploaded := f.uploadMarker()
	if !uploaded {
		return
	}
	inLog := rec.End >= p.FirstOffset()
	r := &removal{Removals: rs, p: p, dir: d, cause: byRetention}
	if inLog && !p.Compacted() {
		r.cause = byTruncation
	}
	r.segment = history.RemovedSegment{Start: start, Next: rec.End + 1, Uploaded: true, Cleaned: inLog && p.Compacted()}
	r.note(rec)
}

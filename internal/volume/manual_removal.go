package volume

import (
	"slices"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/history"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// Kafka renames a segment or a directory before it deletes it, and rm does not. When rm takes the
// first file of a partition, the volume cannot know whether the whole directory will follow, or in
// which order. It therefore assumes both:
//
//   - Each removed segment goes into the history.
//   - The replica counts as removed, and gets its final manifest while it is still complete. From
//     then on, no manifest and no tail index describes what remains of it. They would report a
//     higher log start offset, which also cuts off the records of all other replicas.
//
// If a broker serves the directory afterwards, the replica is back, like one that has moved away
// and returned.

// removalQuietTime is how long no file of a partition must have been removed before a running
// broker brings the replica back.
const removalQuietTime = 2 * time.Second

// maxResumed is how many replicas come back at a time, because the broker waits for an fsync for each.
const maxResumed = 100

// beforeManualRemoval is called with no lock held before a name is unlinked, or is renamed in a way
// in which Kafka does not.
func (ns *Namespace) beforeManualRemoval(d Dir, name string) {
	start, isSegment := backing.SegmentBaseOffset(name)
	if p := ns.table.loadedPartition(d.Handle); p != nil && isSegment {
		p.noteUnlinked(start)
	}
	ns.keepAsRemoved(d, name)
}

// keepAsRemoved keeps what a partition is about to lose with a name, and marks the partition as removed.
func (ns *Namespace) keepAsRemoved(d Dir, name string) {
	if name == bucket.MetaFile && ns.disk.IsRoot(d) {
		ns.manifests.UnpinIdentity()
	}

	start, isSegment := backing.SegmentBaseOffset(name)
	if !isSegment && !describesLog(name) {
		return
	}
	p := ns.table.loadedPartition(d.Handle)
	if p == nil {
		return
	}

	if isSegment {
		ns.removals.noteManual(p, d, start)
	}
	ns.deletedTopics.keepManual(p)
	if describesLog(name) {
		p.files.NoteRemoval(name)
	}
}

// noteUnlinked is called before a segment loses its name.
func (p *Partition) noteUnlinked(start uint64) {
	p.table.mu.RLock()
	var e segmentEntry
	if i, ok := p.segments.find(start); ok {
		e = p.segments.entries[i]
	}
	p.table.mu.RUnlock()
	if e.file == nil || !e.file.Writable() || e.file.State() != Local {
		return
	}

	p.table.mu.Lock()
	defer p.table.mu.Unlock()
	p.unlinked = slices.DeleteFunc(p.unlinked, func(other segmentEntry) bool { return other.start == start || !other.file.Writable() })
	p.unlinked = append(p.unlinked, e)
}

// OpenButUnlinked returns the segments without an upload that an operator has removed, and that the
// broker still has open. The broker serves their records, and appends to the last one, until it
// restarts. Only File and Start are valid. A takeover forgets them.
func (p *Partition) OpenButUnlinked() (segments []Segment) {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	for _, e := range p.unlinked {
		i, hasName := p.segments.find(e.start)
		isBack := hasName && p.segments.entries[i].file == e.file
		if e.file.Writable() && !isBack {
			segments = append(segments, Segment{File: e.file, Start: e.start})
		}
	}
	return segments
}

// noteManual durably adds a segment to the history before it is removed.
func (rs *Removals) noteManual(p *Partition, d Dir, start uint64) {
	if reason := p.Reason(); reason != "" && reason != status.ReasonRemovedManually {
		return
	}
	if !rs.hasHistory(p) {
		return
	}

	r := rs.begin(&removal{Removals: rs, p: p, dir: d, cause: byOperator}, start)
	defer r.close()
	r.renamed()
	rs.keeper.Persist(bucket.HashPartition(p.TopicID(), p.Path()))
}

// keepManual keeps the uploads of a partition that is about to lose a file, and marks it as removed.
func (dt *deletedTopics) keepManual(p *Partition) {
	dt.manual.Lock() // a parallel removal must wait until the partition is described
	defer dt.manual.Unlock()

	dt.table.mu.Lock()
	p.removedAt = time.Now()
	swapping := len(p.cleaner.swaps) > 0 // log recovery unlinks the segments that a swap replaces
	dt.table.mu.Unlock()
	if swapping || !dt.keeps(p) {
		return
	}

	defer dt.deleted.RetainAll()()
	if loss, ok := dt.describe(p, history.ByOperator); ok {
		dt.keep(loss, p)
	}
}

// keep keeps a loss for which no directory is renamed. The partition that remains, if any, counts as removed.
func (dt *deletedTopics) keep(loss history.Loss, remains *Partition) {
	_ = dt.deleted.Keep(loss, nil) // returns only the function's error
	if remains != nil {
		dt.markRemoved(remains, kafka.TopicID(loss.Manifest.Files[bucket.TopicFile]), true)
	}
}

// resumeRemoved is called when the broker shows that it serves its partitions. It brings back those
// that count as removed.
func (dt *deletedTopics) resumeRemoved() {
	var resumed []*Partition
	dt.table.mu.RLock()
	for _, p := range dt.table.partitions {
		if p.state.RemovedManually && !p.scanning && time.Since(p.removedAt) >= removalQuietTime {
			resumed = append(resumed, p)
		}
	}
	dt.table.mu.RUnlock()

	resumed = resumed[:min(len(resumed), maxResumed)]
	for _, p := range resumed {
		dt.markRemoved(p, p.TopicID(), false)
	}

	// Beside a running broker, the problem removed-files lasts only seconds.
	if len(resumed) > 0 {
		dt.log.Warn("the broker serves partitions from which files were removed; if records are missing, "+
			"attach a copy within backup.history (docs/repair.md#removed-files)",
			"partition", resumed[0].Path(), "partitions", len(resumed), alert.Event())
	}
}

func (dt *deletedTopics) markRemoved(p *Partition, topicID string, removed bool) {
	p.files.InheritTopicID(topicID)
	err := p.saveState("partition:never", func(s *backing.PartitionState) {
		s.RemovedManually = removed
		s.TopicID = topicID
	})
	if err != nil {
		dt.log.Error("cannot persist whether files of a partition were removed", "partition", p.Path(), "err", err, alert.Event())
	}
}

package volume

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/disk"
	"github.com/tierfs/tierfs/internal/volume/manifest"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// By default, a compacted partition is neither uploaded nor evicted. The broker's log cleaner reads
// all its segments repeatedly, one partition at a time, so during a store outage one evicted
// partition would block all compaction. [Options.Compaction] can allow uploads, or both.
//
// A partition is compacted if its directory has had a file of the cleaner, if the broker lists it
// (see [layout.Broker.CompactedFile]), or if Kafka reports that policy. The state file records this
// for the partition's lifetime, because the broker loses its list if an operator deletes the file.
// Only a recent report of the policy delete overrides the record.
//
// Segments that were evicted earlier stay remote and readable, because rehydrating them
// automatically could fill the disk. The cleaner's next pass reads them from the store and writes
// the surviving records to the local disk. See compacted_overflow.go for a disk that is too small.

// A compactionTracker decides which partitions count as compacted, and follows the log cleaner's
// passes over them.
type compactionTracker struct {
	table     *Table
	manifests *manifest.Builder
	disk      *disk.Disk
	registry  *backing.Registry
	rule      func(topic, topicID string) retention.Compaction
	log       *slog.Logger

	// loading is held from a read of the checkpoint file until its offsets are in checkpoint, so that
	// a slow reader cannot overwrite newer offsets. It is taken before Table.mu.
	loading sync.Mutex

	// Table.mu guards the fields below.
	checkpoint map[layout.Partition]uint64 // the log cleaner's checkpoint, which lists the compacted partitions
	retaining  map[*Partition]struct{}     // the partitions whose cleanerState.uploaded is set
}

// cleanerState is what a partition knows about the log cleaner's work on it. Table.mu guards it.
type cleanerState struct {
	seen time.Time // when a file of the cleaner last appeared, or zero
	// swaps has the names of the cleaner's .swap files. While there are any, the directory may lack
	// a segment, or a segment its sidecar files.
	swaps map[string]struct{}
	// below is an offset from which on the cleaner has neither removed a record nor used one to
	// supersede another. It is 0 if that is not known yet.
	below uint64
	// unswapped is set from the beginning of a pass until its first segment is replaced. It is not set
	// for a pass that an earlier process has seen begin.
	unswapped bool
	replaced  replacedRange // see [Removals.ReplacedBelow]
	// uploaded is set if the partition is, or was, compacted and is uploaded all the same.
	uploaded bool
	stored   manifest.Stored
	released bool // uploaded was cleared, and the deletion queue has not been told yet
}

// ruleOf returns the rule that applies to the partition now. The caller holds Table.mu.
func (ct *compactionTracker) ruleOf(p *Partition) retention.Compaction {
	rule := ct.configuredRule(p)
	if p.overflowsUnder(rule) {
		rule.Upload = true
		rule.Evict = true
	}
	return rule
}

// configuredRule returns the current rule for the partition's topic. The caller holds Table.mu.
func (ct *compactionTracker) configuredRule(p *Partition) retention.Compaction {
	if ct.rule == nil || p.name.Topic == "" {
		return retention.Compaction{}
	}
	rule := ct.rule(p.name.Topic, p.files.TopicID())
	if rule.Policy == retention.PolicyDelete && !rule.Reported.After(p.cleaner.seen) {
		rule.Policy = retention.PolicyUnknown
	}
	return rule
}

// isCleaned reports whether the cleaner may rewrite the partition now. The caller holds Table.mu.
func (p *Partition) isCleaned(rule retention.Compaction) bool {
	inferred := rule.Policy == retention.PolicyUnknown && p.state.Never == layout.Compaction
	return rule.Policy == retention.PolicyCompact || inferred
}

// classify is the last step of Partition.classify. The caller holds Table.mu exclusively.
func (ct *compactionTracker) classify(p *Partition) {
	rule := ct.ruleOf(p)
	cleaned := p.isCleaned(rule)
	excluded := cleaned && !rule.Upload
	if excluded && (p.reason == "" || p.reason == status.ReasonHiddenFile) {
		p.reason = layout.Compaction
	}
	// The stored manifest of a stray must stay usable.
	stray := p.reason == layout.Stray && p.state.Compacted && p.state.Never != status.ReasonTieringOff
	everCleaned := cleaned || p.state.Never == layout.Compaction
	ct.setUploadedCompacted(p, !excluded && everCleaned && (p.reason == "" || stray))
}

// Compacted reports whether the partition's uploads are those of a compacted log. Offsets may then
// be missing inside and between its segments, and other replicas may have different segments.
func (p *Partition) Compacted() bool {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.isCompacted()
}

// CleanedBelow returns an offset from which on the log cleaner has not changed the log. Unlike the cleaner's
// checkpoint, it outlasts the removal of the replica.
func (p *Partition) CleanedBelow() uint64 {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	if p.cleaner.below == 0 && p.state.Never == layout.Compaction {
		return p.segments.activeStart()
	}
	return p.cleaner.below
}

// isCompacted is Compacted for callers that hold Table.mu.
func (p *Partition) isCompacted() bool { return p.cleaner.uploaded || p.state.Compacted }

// ReasonLocal returns why no segment of the partition is evicted, or "" if segments may be. Unlike
// [Partition.Reason], it is also set for a partition that is only uploaded: a compacted one, or one
// that the broker reads itself.
func (p *Partition) ReasonLocal() layout.Reason {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.reasonLocal()
}

// reasonLocal is ReasonLocal for callers that hold Table.mu. It consults the current rule, so that
// no eviction begins between a change of the rule and [Partition.ApplyCompaction].
func (p *Partition) reasonLocal() layout.Reason {
	if p.reason != "" {
		return p.reason
	}
	if p.table.broker != nil && p.table.broker.ReadsTopic(p.name.Topic) {
		return layout.InternalTopic
	}
	if rule := p.table.compaction.ruleOf(p); p.isCleaned(rule) && !rule.Evict {
		return layout.Compaction
	}
	return ""
}

// BlockedBy returns the checkpoint of the broker that keeps the segment before the offset next
// local, or "".
func (p *Partition) BlockedBy(bounds layout.Bounds, next uint64) layout.Reason {
	p.table.mu.RLock()
	defer p.table.mu.RUnlock()
	return p.blockedBy(bounds, next)
}

// blockedBy is BlockedBy for callers that hold Table.mu.
func (p *Partition) blockedBy(bounds layout.Bounds, next uint64) layout.Reason {
	reason := bounds.Evictable(p.name, p.created, next)
	if reason != layout.Compaction {
		return reason
	}
	if rule := p.table.compaction.ruleOf(p); rule.Evict || rule.Policy == retention.PolicyDelete {
		return layout.IgnoreCompaction(bounds).Evictable(p.name, p.created, next)
	}
	return reason
}

// ApplyCompaction must be called after the result of [Options.Compaction] may have changed.
func (p *Partition) ApplyCompaction() {
	identified := p.TopicID() != "" // a report for a mere name may be that of an earlier topic
	p.table.mu.Lock()
	if p.table.partitions[p.dir] != p {
		p.table.mu.Unlock()
		return
	}
	reason := p.reason
	uploaded := p.cleaner.uploaded
	p.classify()
	changed := reason != p.reason || uploaded != p.cleaner.uploaded
	if changed {
		p.markDirty()
	}
	resumed := reason == layout.Compaction && p.reason == ""
	record := identified && p.state.Never == "" && (p.reason == layout.Compaction || p.cleaner.uploaded)
	p.table.mu.Unlock()
	if resumed {
		p.table.propagateTieringOff()
	}
	if changed {
		p.table.deletions.Reconsider()
	}
	if record {
		p.table.compaction.recordCompaction(p)
	}
}

// recordCompaction durably records that the partition is compacted.
func (ct *compactionTracker) recordCompaction(p *Partition) {
	if err := p.disqualify(layout.Compaction); err != nil {
		ct.log.Error("cannot persist that a partition is excluded from tiering", "partition", p.Path(), "reason", layout.Compaction, "err", err, alert.Event())
	}
	if p.ReasonLocal() != layout.Compaction {
		return
	}
	remote := 0
	for _, s := range p.Segments() {
		if s.State == Remote {
			remote++
		}
	}
	if remote > 0 {
		ct.log.Warn("a compacted partition has evicted segments: they stay readable, and the broker's next compaction of it needs the store",
			"partition", p.Path(), "segments", remote)
	}
}

// recordCompactedUpload durably records that the partition is uploaded as a compacted log, if it
// is. Its manifests then say so for the rest of its lifetime, whatever the settings are. It also
// repeats a failed write of the state, so that a pass is recorded before its results are uploaded.
func (ct *compactionTracker) recordCompactedUpload(p *Partition) error {
	ct.table.mu.RLock()
	needed := p.cleaner.uploaded && (!p.state.Compacted || p.stateUnsaved)
	ct.table.mu.RUnlock()
	if !needed {
		return nil
	}
	return p.saveState("partition:never", func(s *backing.PartitionState) {
		s.Never = cmp.Or(s.Never, layout.Compaction)
		s.Compacted = true
	})
}

// noteCleanerFile records that a file of the cleaner has appeared in the partition's directory.
func (ct *compactionTracker) noteCleanerFile(p *Partition, name string) {
	ct.table.mu.Lock()
	defer ct.table.mu.Unlock()
	p.cleaner.seen = time.Now()
	if layout.IsSwap(name) {
		if p.cleaner.swaps == nil {
			p.cleaner.swaps = map[string]struct{}{}
		}
		p.cleaner.swaps[name] = struct{}{}
	}
}

// recordPass durably records that the cleaner is in a pass, so that the manifests also say so after
// a restart of the daemon. It does so for any partition, because uploads may begin during the pass.
func (ct *compactionTracker) recordPass(p *Partition) error {
	return p.saveState("partition:never", func(s *backing.PartitionState) {
		s.HadRemote = p.hadRemote()
		if progress := ct.cleanerProgress(p); !progress.InPass {
			s.LastPass = bucket.CleanerProgress{Offset: progress.Offset, InPass: true}
			p.cleaner.unswapped = true
		}
	})
}

// forgetPass removes the record of a finished pass, which would count again if a truncation lowered
// the checkpoint.
func (ct *compactionTracker) forgetPass(p *Partition) {
	err := p.saveState("partition:never", func(s *backing.PartitionState) {
		if !ct.cleanerProgress(p).InPass { // the next pass may have begun
			s.LastPass = bucket.CleanerProgress{}
		}
	})
	if err != nil {
		ct.log.Debug("cannot persist the end of a cleaner pass", "partition", p.Path(), "err", err)
	}
}

// cleanerProgress returns how far the cleaner has come. Kafka cleans only a log with new records, so
// a pass has ended once the checkpoint has advanced. The caller holds Table.mu.
func (ct *compactionTracker) cleanerProgress(p *Partition) bucket.CleanerProgress {
	offset := ct.checkpoint[p.name]
	pass := p.state.LastPass
	return bucket.CleanerProgress{Offset: offset, InPass: pass.InPass && offset <= pass.Offset}
}

// forgetSwap is called after the broker has removed or renamed a file. A swap ends with its last
// .swap file.
func (ct *compactionTracker) forgetSwap(d Dir, name string) {
	if !layout.IsSwap(name) {
		return
	}
	ct.table.mu.Lock()
	defer ct.table.mu.Unlock()
	p := ct.table.partitions[d.Handle]
	if p == nil {
		return
	}
	delete(p.cleaner.swaps, name)
	p.cleaner.unswapped = false
	if len(p.cleaner.swaps) == 0 {
		p.cleaner.swaps, p.cleaner.below = nil, p.segments.activeStart()
		p.markDirty()
	}
}

// loadCompacted reads the broker's list of compacted partitions, and durably records that they are
// compacted.
func (ct *compactionTracker) loadCompacted() {
	rules := ct.table.Broker()
	if rules == nil || rules.CompactedFile() == "" {
		return
	}
	compacted, finished, err := ct.refreshCheckpoint(rules.CompactedFile())
	if err != nil {
		ct.log.Warn("cannot tell which partitions are compacted; nothing is evicted until the file can be read", "file", rules.CompactedFile(), "err", err, alert.Ongoing("compacted partitions"))
		return
	}
	alert.Clear(ct.log, "compacted partitions")
	for _, p := range finished {
		ct.forgetPass(p)
	}
	for _, p := range ct.notYetExcluded(compacted) {
		ct.recordCompaction(p)
	}
}

// refreshCheckpoint reads the cleaner's checkpoint into ct.checkpoint. It returns the offsets, and
// the partitions whose recorded pass has ended.
func (ct *compactionTracker) refreshCheckpoint(name string) (compacted map[layout.Partition]uint64, finished []*Partition, err error) {
	ct.loading.Lock()
	defer ct.loading.Unlock()
	checkpoint, err := ct.disk.Checkpoint(name)
	if err != nil {
		return nil, nil, err
	}
	compacted = checkpoint.Offsets

	ct.table.mu.Lock()
	defer ct.table.mu.Unlock()
	for p := range ct.retaining {
		if compacted[p.name] != ct.checkpoint[p.name] {
			p.markDirty()
		}
	}
	for _, p := range ct.table.partitions {
		if pass := p.state.LastPass; pass.InPass && compacted[p.name] > pass.Offset {
			finished = append(finished, p)
		}
	}
	ct.checkpoint = compacted
	return compacted, finished, nil
}

// notYetExcluded returns the partitions with these names that are not permanently excluded from
// tiering yet.
func (ct *compactionTracker) notYetExcluded(names map[layout.Partition]uint64) (out []*Partition) {
	ct.table.mu.RLock()
	defer ct.table.mu.RUnlock()
	for _, p := range ct.table.partitions {
		if _, ok := names[p.name]; ok && p.state.Never == "" {
			out = append(out, p)
		}
	}
	return out
}

// listedAsCompacted returns the partition of a directory, or nil. listed is set if the broker lists
// the partition as compacted, and the partition is not permanently excluded from tiering yet.
func (ct *compactionTracker) listedAsCompacted(dir linux.Handle) (p *Partition, listed bool) {
	ct.table.mu.RLock()
	defer ct.table.mu.RUnlock()
	p = ct.table.partitions[dir]
	if p != nil && p.state.Never == "" {
		_, listed = ct.checkpoint[p.name]
	}
	return p, listed
}

// setUploadedCompacted sets p.cleaner.uploaded. The caller holds Table.mu exclusively.
func (ct *compactionTracker) setUploadedCompacted(p *Partition, uploaded bool) {
	if uploaded = uploaded && ct.table.partitions[p.dir] == p; uploaded == p.cleaner.uploaded {
		return
	}
	p.cleaner.uploaded = uploaded
	p.cleaner.stored = manifest.Stored{}
	p.cleaner.released = !uploaded
	if !uploaded {
		delete(ct.retaining, p)
		return
	}
	if ct.retaining == nil {
		ct.retaining = map[*Partition]struct{}{}
	}
	ct.retaining[p] = struct{}{}
}

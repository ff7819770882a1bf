package volume

import (
	"slices"
	"strings"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/metrics/alert"
)

// A pass of the log cleaner turns a partition's remote segments into local ones, and the partition
// may be larger than the disk. If nothing else can be evicted from a nearly full disk, such a
// partition overflows: it is uploaded, and evicted as far as the disk requires. The state file
// records that, because the next pass would fill the disk again.
//
// The cleaner can write faster than tierfs uploads, so its writes wait for the evictions. It holds
// no lock meanwhile that a producer or consumer needs.

// cleanerDelay is how long one write of the cleaner waits. Kafka can abort a pass between two
// writes, which it must do to truncate or delete the partition.
const cleanerDelay = time.Second

// cleanedSuffix ends the name of a segment while the cleaner writes it.
const cleanedSuffix = bucket.LogSuffix + ".cleaned"

// hadRemote reports whether the partition has remote segments, or had some when the cleaner worked
// on it. The caller holds Table.mu.
func (p *Partition) hadRemote() bool { return p.state.HadRemote || p.segments.tally.Segments > 0 }

// overflowsUnder reports whether the partition is evicted only because it has overflowed. The
// caller holds Table.mu.
func (p *Partition) overflowsUnder(rule retention.Compaction) bool {
	return p.state.Overflowed && rule.EvictIfFull && !rule.Evict && p.isCleaned(rule)
}

// Overflows reports whether a partition is compacted, and is evicted only as a last resort.
func (t *Table) Overflows(p *Partition) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return p.state.Overflowed && p.reason == "" && p.overflowsUnder(t.compaction.configuredRule(p))
}

// BeginOverflow lets a partition overflow if only its compaction keeps sealed segments local, it had
// remote segments, and its rule allows that.
func (t *Table) BeginOverflow(p *Partition) {
	t.mu.RLock()
	allowed := p.reasonLocal() == layout.Compaction && p.hadRemote() && t.compaction.configuredRule(p).EvictIfFull
	t.mu.RUnlock()
	if !allowed || !p.hasSealedLocal() {
		return
	}

	t.log.Warn("a compacted partition does not fit on the disk; uploading and evicting it as a last resort", "partition", p.Path())
	t.setOverflowed(p, true)
	t.propagateTieringOff() // it skips a partition while that is excluded as compacted
}

// EndOverflow ends the overflow of a partition that is entirely local again, or whose rule or cleanup
// policy has changed. The disk must not be under pressure.
func (t *Table) EndOverflow(p *Partition) {
	t.mu.RLock()
	ended := p.state.Overflowed && (p.segments.tally.Segments == 0 || !p.overflowsUnder(t.compaction.configuredRule(p)))
	t.mu.RUnlock()
	if ended {
		t.setOverflowed(p, false)
	}
}

func (t *Table) setOverflowed(p *Partition, overflowed bool) {
	err := p.saveState("partition:never", func(s *backing.PartitionState) {
		s.HadRemote = true
		s.Overflowed = overflowed
	})
	if err != nil {
		t.log.Error("cannot persist whether a compacted partition is evicted", "partition", p.Path(), "err", err, alert.Event())
	}
	t.deletions.Reconsider() // see retainsForManifest
}

// hasSealedLocal reports whether a sealed segment occupies the disk. The caller holds no lock.
func (p *Partition) hasSealedLocal() bool {
	return slices.ContainsFunc(p.NotRemote(), func(s Segment) bool { return !s.Active })
}

// SetSpaceRequest sets the function that is called before a write of the cleaner. It must report
// whether the disk is nearly full, and in that case start evictions without waiting for them.
func (t *Table) SetSpaceRequest(request func() (nearlyFull bool)) { t.requestSpace.Store(&request) }

// cleanerOutputOf returns the partition for which the cleaner is writing f, if that partition had
// remote segments and may be evicted. Otherwise it returns nil. The caller holds no lock.
func (t *Table) cleanerOutputOf(f *File) *Partition {
	f.mu.RLock()
	defer f.mu.RUnlock()
	i := slices.IndexFunc(f.links, func(l link) bool { return strings.HasSuffix(l.name, cleanedSuffix) })
	if i < 0 {
		return nil
	}

	t.mu.RLock()
	defer t.mu.RUnlock()
	p := t.partitions[f.links[i].dir()]
	if p == nil || !p.hadRemote() || !t.compaction.configuredRule(p).EvictIfFull {
		return nil
	}
	if why := p.reasonLocal(); why != "" && why != layout.Compaction {
		return nil
	}
	return p
}

// cleanerWriteDelay returns how long a write to f must wait for evictions. A partition without a
// sealed local segment has nothing to wait for.
func (t *Table) cleanerWriteDelay(f *File) time.Duration {
	p := t.cleanerOutputOf(f)
	request := t.requestSpace.Load()
	if p == nil || request == nil {
		return 0
	}

	// Kafka's cleaner has one thread for all topics, so a pass that downloads nothing must not wait.
	t.mu.RLock()
	isEvicted := p.segments.tally.Segments > 0 || p.state.Overflowed
	t.mu.RUnlock()

	nearlyFull := (*request)()
	if !nearlyFull || !isEvicted || !p.hasSealedLocal() {
		return 0
	}
	return cleanerDelay
}

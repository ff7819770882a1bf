package estimate

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/volume/retention"
)

// partition is a directory in a log directory. If name is empty, the directory is not a partition
// and only its size counts.
type partition struct {
	root     *logDir
	path     string // relative to the root
	name     layout.Partition
	excluded layout.Reason // why tierfs never tiers it
	starts   []uint64      // base offsets of the listed segments, ascending
	others   []string      // names of all other regular files
	err      error         // why it cannot be counted

	// Set by measure.
	segments     []logSegment // those that still exist
	uploads      []logSegment
	block        int64 // the file system's allocation unit
	bytes        int64
	stay         map[Reason]int64
	moveSegments int64
	moveBytes    int64
	moveSize     int64 // moveBytes, as the broker sees them
	overhead     int64
	compacted    bool
	uploaded     bool // tierfs would upload its segments
	growth       growth

	// These are the bytes by which the peak exceeds today's usage, with and without tierfs, and those
	// that the advised segment.ms would take from the former.
	riseWith, riseWithout, rollSaving int64
}

// logSegment is a segment file.
type logSegment struct {
	start, next     uint64 // next is the base offset of the following segment
	size, allocated int64
	sidecars        int64 // size of the index files that are uploaded with it
	modified        time.Time
	linked          bool
}

func newPartition(root *logDir, dir string) *partition {
	p := &partition{root: root, path: dir, stay: map[Reason]int64{}}
	p.name, p.excluded = root.broker.Classify(dir)
	if root.bounds.Evictable(p.name, time.Time{}, 0) == layout.Compaction {
		p.excluded = cmp.Or(p.excluded, layout.Compaction)
	}
	return p
}

func (p *partition) fullPath() string { return filepath.Join(p.root.path, p.path) }

// addFile records a regular file of the listing.
func (p *partition) addFile(name string) {
	if start, ok := backing.SegmentBaseOffset(name); ok {
		p.starts = append(p.starts, start)
		return
	}
	if _, evicted := backing.VisibleOfRemote(name); evicted && backing.HasBaseOffset(name) {
		p.err = errUnmounted
	}
	p.excluded = cmp.Or(p.excluded, p.root.broker.Disqualifies(name))
	p.others = append(p.others, name)
}

// measure reads the sizes of the listed files, and decides what happens to each.
func (p *partition) measure(ctx context.Context, o Options) error {
	if p.err != nil {
		return p.err
	}
	if err := p.statFiles(); err != nil {
		if vanished(err) {
			return nil
		}
		return err
	}
	rule := o.Rule(p.name.Topic)
	p.compacted = p.excluded == layout.Compaction
	if p.compacted && o.EvictsCompacted != nil && o.EvictsCompacted(p.name.Topic) {
		p.excluded = ""
	}
	backedUp := p.compacted && o.BackupInterval > 0
	p.uploaded = rule.Tiered && len(p.segments) > 0 && (p.excluded == "" || backedUp)
	why := p.whyNotTiered(rule)
	growsLocally := len(p.segments) > 0 && (why == Compacted || why == Rule)
	if p.uploaded || growsLocally {
		if err := p.measureGrowth(o.Now); err != nil {
			return err
		}
	}
	if growsLocally {
		p.riseWith = int64(p.growth.full) - p.segments[len(p.segments)-1].size
		p.riseWithout = p.riseWith
	}
	if p.uploaded {
		p.uploads = slices.DeleteFunc(slices.Clone(p.segments[:len(p.segments)-1]), func(s logSegment) bool {
			return s.size == 0
		})
		p.overhead = int64(len(p.uploads)) * p.block // their markers
	}
	if why != "" || len(p.segments) == 0 {
		p.stay = map[Reason]int64{why: p.bytes}
		return nil
	}
	if err := p.decide(ctx, rule, o.Now); err != nil {
		return err
	}
	p.findPeak(rule)
	return nil
}

func (p *partition) statFiles() error {
	f, err := open(p.fullPath(), unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer f.Close()
	dir := int(f.Fd())
	var st unix.Stat_t
	if err := linux.Stat(dir, ".", &st); err != nil {
		return err
	}
	p.block = min(int64(st.Blksize), 4096)
	p.bytes = allocated(&st)
	sidecars := map[uint64]int64{}
	for _, name := range p.others {
		if err := linux.Stat(dir, name, &st); vanished(err) {
			continue
		} else if err != nil {
			return err
		}
		p.bytes += allocated(&st)
		start, suffix, ok := segment.ParseBaseOffset(name)
		if ok && slices.Contains(p.root.broker.SidecarSuffixes(), suffix) {
			sidecars[start] += st.Size
		}
	}
	p.stay[Indexes] = p.bytes
	for _, start := range p.starts {
		if err := linux.Stat(dir, backing.SegmentName(start), &st); vanished(err) {
			continue
		} else if err != nil {
			return err
		}
		if n := len(p.segments); n > 0 {
			p.segments[n-1].next = start
		}
		p.bytes += allocated(&st)
		p.segments = append(p.segments, logSegment{
			start: start, size: st.Size, allocated: allocated(&st), sidecars: sidecars[start],
			modified: time.Unix(st.Mtim.Unix()), linked: st.Nlink > 1,
		})
	}
	return nil
}

// whyNotTiered returns why the whole partition stays local, or "" if it is tiered.
func (p *partition) whyNotTiered(rule retention.Rule) Reason {
	switch {
	case p.excluded == layout.InternalTopic, p.root.broker.ReadsTopic(p.name.Topic):
		return Internal
	case p.excluded == layout.Compaction:
		return Compacted
	case p.excluded == layout.TieredByBroker:
		return ByBroker
	case p.excluded != "":
		return Abandoned
	case !rule.Tiered:
		return Rule
	}
	return ""
}

// decide follows the evictor: it goes through the sealed segments from the oldest, and a segment
// that must stay keeps all later segments local.
func (p *partition) decide(ctx context.Context, rule retention.Rule, now time.Time) error {
	var local int64
	for _, s := range p.segments {
		local += s.size
	}
	last := len(p.segments) - 1
	p.stay[Active] = p.segments[last].allocated
	var blocked Reason
	for _, s := range p.segments[:last] {
		if err := ctx.Err(); err != nil {
			return err
		}
		if s.size == 0 {
			p.stay[Indexes] += s.allocated
			continue
		}
		if blocked != Retention {
			newest, err := p.lastRecord(s, now)
			if err != nil {
				return err
			}
			if rule.Keeps(newest, local, p.root.replicas[p.name.Topic], now) {
				blocked = Retention
			}
		}
		local -= s.size
		blocked = cmp.Or(blocked, p.obstacle(s, now))
		p.account(s, blocked)
	}
	return nil
}

// obstacle returns why a segment that retention does not keep cannot be evicted yet.
func (p *partition) obstacle(s logSegment, now time.Time) Reason {
	switch age := now.Sub(s.modified); {
	case age >= 0 && age < p.root.broker.QuietTime():
		return QuietTime
	case layout.IgnoreCompaction(p.root.bounds).Evictable(p.name, time.Time{}, s.next) != "":
		return Checkpoint
	case s.linked:
		return HardLinks
	}
	return ""
}

// account counts a sealed segment as moved, unless there is a reason why it stays.
func (p *partition) account(s logSegment, stays Reason) {
	if stays != "" {
		p.stay[stays] += s.allocated
		return
	}
	p.moveSegments++
	p.moveSize += s.size
	p.moveBytes += s.allocated
}

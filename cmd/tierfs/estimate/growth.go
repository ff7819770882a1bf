package estimate

import (
	"cmp"
	"math"
	"time"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/volume/retention"
	"github.com/tierfs/tierfs/upload/backup"
)

const (
	day = 24 * time.Hour
	// A Kafka partition without a sealed segment is assumed to have the default segment.ms and
	// segment.bytes. One that has had no write for that time is assumed to stay as it is.
	defaultRoll        = 7 * day
	defaultSegmentSize = 1 << 30
	// recentSegments is the number of segments that show at which size a partition rolls.
	recentSegments = 4
)

// growth describes a partition as one that is written at a constant rate.
type growth struct {
	rate      float64       // in bytes per second
	full      float64       // the size in bytes at which a segment rolls
	span      time.Duration // the time over which rate is measured
	activeAge time.Duration
	young     bool // span is too short to extrapolate from
}

// rollInterval returns the seconds between two rolls. rate must not be 0.
func (g growth) rollInterval() float64 { return max(1, g.full/g.rate) }

// measureGrowth sets p.growth. Of a compacted log, only the active segment is known to be complete.
func (p *partition) measureGrowth(now time.Time) error {
	active := p.segments[len(p.segments)-1]
	complete := p.segments
	if p.compacted {
		complete = []logSegment{active}
	}
	began, errFirst := p.firstRecord(complete[0], now)
	rolled, errActive := p.firstRecord(active, now)
	g := growth{full: float64(active.size), span: now.Sub(began), activeAge: now.Sub(rolled)}
	if n := len(p.segments); p.compacted && n > 1 { // the idle time before a burst counts too
		g.span = max(g.span, now.Sub(p.segments[n-2].modified))
	}
	if now.Sub(active.modified) < defaultRoll {
		minSpan := day
		if complete[0].start > 0 { // the log is short because the broker removes its old segments
			minSpan = 10 * time.Minute
		}
		g.young = g.span < minSpan || (p.compacted && g.span < day)
		g.rate = float64(sizeOf(complete)) / max(g.span, minSpan).Seconds()
		g.full = max(g.full, p.rollSize(g.rate))
	}
	p.growth = g
	return cmp.Or(errFirst, errActive)
}

// rollSize returns the size at which the broker is expected to roll a segment, or 0 if that is unknown.
func (p *partition) rollSize(rate float64) (size float64) {
	sealed := p.segments[:len(p.segments)-1]
	if n := len(sealed); p.compacted && n >= 2 { // the cleaner changes their sizes, but not their times
		between := sealed[n-1].modified.Sub(sealed[n-2].modified)
		return min(defaultSegmentSize, rate*min(between, defaultRoll).Seconds())
	}
	if p.root.broker.Kind() == layout.Kafka && (len(sealed) == 0 || p.compacted) {
		return min(defaultSegmentSize, rate*defaultRoll.Seconds())
	}
	for _, s := range sealed[max(0, len(sealed)-recentSegments):] {
		size = max(size, float64(s.size))
	}
	return size
}

func sizeOf(segments []logSegment) (size int64) {
	for _, s := range segments {
		size += s.size
	}
	return size
}

// removes reports whether the broker has begun to delete the partition's old segments.
func (p *partition) removes() bool { return p.segments[0].start > 0 }

// findPeak sets by how much the disk usage will exceed today's.
//
// The usage with tierfs is highest just before an eviction. With a roll every week and a local
// retention of a day, the disk then has eight days of records, and a moment later only one.
func (p *partition) findPeak(rule retention.Rule) {
	g := p.growth
	size := float64(sizeOf(p.segments))
	atRoll := size - float64(p.segments[len(p.segments)-1].size) + g.full
	peakWith := func(full float64) float64 {
		peak := full + g.rate*rule.Age.Seconds()
		if p.removes() || rule.Age == retention.Unlimited { // the broker's retention may be the shorter one
			peak = min(peak, atRoll)
		}
		return min(peak, max(full, float64(rule.Limit(p.root.replicas[p.name.Topic]))))
	}
	peak := peakWith(g.full)
	p.riseWith = max(0, int64(peak-size)+p.moveSize)
	p.riseWithout = int64(max(atRoll, peak) - size)
	shorter := g.rate * rule.AdvisedRoll().Seconds()
	if p.root.broker.SealSetting() != "" && g.rate > 0 && g.full >= 1.5*shorter {
		p.rollSaving = int64(peak - peakWith(shorter))
	}
}

// peakBytes returns the most that stays local.
func (p *partition) peakBytes() int64 { return p.bytes - p.moveBytes + p.riseWith }

// historyBytes returns the mean size of the partition's removed segments in the store. They stay for
// the period of the history, but at least for the grace period.
func (p *partition) historyBytes(period, grace time.Duration) float64 {
	g := p.growth
	kept := max(period, grace).Seconds()
	switch {
	case period == 0 || g.rate == 0:
		return 0
	case !p.compacted && !p.removes():
		return 0
	case !p.compacted:
		return g.rate * kept
	}
	// The cleaner is assumed to run after each roll. A version has the cleaned log, and the input of the
	// passes of one interval. It then stays for the period. The other passes' output is deleted.
	cleaned := float64(sizeOf(p.uploads))
	passes := math.Ceil(min(period, bucket.VersionInterval).Seconds() / g.rollInterval())
	collecting := (passes - 1) * g.rollInterval()
	return g.rate*(kept+collecting/2) + cleaned*(collecting+kept+(passes-1)*grace.Seconds())/(passes*g.rollInterval())
}

// tail describes the partition for a forecast of the backup's packs.
func (p *partition) tail() backup.Growth {
	g := p.growth
	tail := backup.Growth{ActiveBytes: p.segments[len(p.segments)-1].size, ActiveAge: g.activeAge}
	if g.rate > 0 {
		tail.Rate = g.rate
		tail.RollInterval = time.Duration(g.rollInterval() * float64(time.Second))
		tail.Before = g.span - g.activeAge
	}
	if p.compacted || p.removes() { // the log is older than its records show
		tail.Before = defaultRoll
	}
	return tail
}

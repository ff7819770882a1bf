package tier

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/source"
)

// A broker moves a partition to another log directory by copying all its records there, as
// fast as the disks go. What has come can be evicted only when it is uploaded and the
// broker's checkpoints cover it, which Kafka writes once a minute. On a disk that is smaller
// than the partition the copy would be faster, and the broker gives the whole directory up
// when there is no room.
//
// So writes of such a copy are delayed once it has taken as much of the disk as is left.
// The rest then lasts for moveHeadroomTime and more, however large it is. Each write waits for
// maxMoveDelay at most: the broker holds locks of the partition meanwhile, which it needs to
// sync the copy and to raise its recovery point. Writes of other partitions never wait.
const (
	moveHeadroomTime = 2 * time.Minute
	maxMoveDelay     = 2 * time.Second
	// moveWriteSize is how many bytes one write brings: Kafka's replica.fetch.max.bytes.
	moveWriteSize = 1 << 20
	// moveMeasureInterval is how long the sum of what the copies take counts. In between, all that
	// the disk loses counts as theirs.
	moveMeasureInterval = time.Second
	// moveLogInterval is how often the log is told that writes are delayed.
	moveLogInterval = time.Minute
)

// moveThrottle delays the writes of all copies of a volume together. Its lock comes before all
// others.
type moveThrottle struct {
	mu          sync.Mutex
	measured    time.Time
	local, free int64     // bytes of the copies on the disk and bytes for more, at that time
	next        time.Time // when the last write that came may go on
	logged      time.Time // when the log was told last
}

// Moving reports whether the partition is a copy that the broker makes on the way from
// another log directory, and which is tiered.
func (p *Partition) Moving() bool {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	return p.isMovingLocked()
}

// isMovingLocked is Moving for callers that hold v.mu.
func (p *Partition) isMovingLocked() bool {
	return p.v.broker != nil && p.reason == "" && p.v.broker.Moving(p.path)
}

// Moving reports whether the file is a segment of such a partition.
func (f *File) Moving() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	f.v.mu.RLock()
	defer f.v.mu.RUnlock()
	for _, l := range f.links {
		if p := f.v.partitions[l.dir]; p != nil && p.isMovingLocked() {
			if _, ok := source.SegmentStart(l.name); ok {
				return true
			}
		}
	}
	return false
}

// MovingBytes is how much of the disk the copies take that the broker makes on the way from
// other log directories.
func (v *Volume) MovingBytes() int64 {
	v.mu.RLock()
	var copies []*Partition
	for _, p := range v.partitions {
		if p.isMovingLocked() {
			copies = append(copies, p)
		}
	}
	v.mu.RUnlock()
	sum := int64(0)
	for _, p := range copies {
		for _, s := range p.NotRemote() {
			if use, err := s.File.Usage(); err == nil { // else it is gone
				sum += use.Allocated
			}
		}
	}
	return sum
}

// Pace delays a write into a segment of a partition that moves here, as long as the disk asks
// for it, or until ctx ends. For all other files it returns at once.
func (f *File) Pace(ctx context.Context) {
	if !f.Moving() {
		return
	}
	delay := f.v.moveThrottle.admit(f.v.reserve.UntilFull(), f.v.MovingBytes, f.v.log)
	if delay <= 0 {
		return
	}
	wait := time.NewTimer(delay)
	defer wait.Stop()
	select {
	case <-ctx.Done():
	case <-wait.C:
	}
}

// admit returns how long a write that arrives now has to wait. free is the disk's free space, and
// measure returns the disk usage of all copies, both in bytes.
func (m *moveThrottle) admit(free int64, measure func() int64, log *slog.Logger) time.Duration {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Sub(m.measured) >= moveMeasureInterval {
		m.measured, m.local, m.free = now, measure(), free
	}
	local := m.local + max(m.free-free, 0)
	delay := m.delay(now, local, free)
	if delay > 0 && now.Sub(m.logged) >= moveLogInterval {
		m.logged = now
		log.Info("a partition is moving here faster than it can be uploaded and evicted; throttling the copy", "local", local, "free", free)
	}
	return delay
}

// delay puts a write behind those that wait already. The caller holds mu.
func (m *moveThrottle) delay(now time.Time, local, free int64) time.Duration {
	if m.next.Before(now) {
		m.next = now
	}
	m.next = m.next.Add(moveWriteInterval(local, free))
	if latest := now.Add(maxMoveDelay); m.next.After(latest) {
		m.next = latest
	}
	return m.next.Sub(now)
}

// moveWriteInterval is how long one write takes of moveHeadroomTime when the copies have so many bytes on the disk
// and so many are free.
func moveWriteInterval(local, free int64) time.Duration {
	switch {
	case local < free:
		return 0
	case free <= moveWriteSize:
		return maxMoveDelay
	}
	return min(moveHeadroomTime/time.Duration(free/moveWriteSize), maxMoveDelay)
}

package volume

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// A broker moves a partition to another log directory by copying all its records as fast as the
// disks allow. A copied segment can be evicted only when it is uploaded and the broker's
// checkpoints cover it, and Kafka writes checkpoints once a minute. The copy would therefore fill a
// disk that is smaller than the partition, and the broker would take the whole log directory
// offline. The same applies to a new replica from another broker: see [Table.SetCopying].
//
// tierfs throttles the copy's writes once the copy uses as much disk space as remains free. The
// free space then lasts for at least moveHeadroomTime, whatever its size. A write waits for at most
// maxMoveDelay, because the broker holds locks of the partition during the write, and needs them to
// sync the copy and advance its recovery point. Writes to other partitions never wait.
const (
	moveHeadroomTime = 2 * time.Minute
	maxMoveDelay     = 2 * time.Second
	// moveWriteSize is the assumed size of one write, which is Kafka's default
	// replica.fetch.max.bytes.
	moveWriteSize = 1 << 20
	// moveMeasureInterval is how often the disk usage of the copies is measured. Between two
	// measurements, any decrease of the free space is attributed to the copies.
	moveMeasureInterval = time.Second
	// moveLogInterval is the minimum time between two log messages about throttling.
	moveLogInterval = time.Minute
)

// moveThrottle throttles the writes of all partitions that are moving into a volume together. Its
// lock is taken before all others.
type moveThrottle struct {
	mu          sync.Mutex
	measured    time.Time
	local, free int64     // disk usage of the copies and free space at that time, in bytes
	next        time.Time // when the last admitted write may proceed
	logLimit    rate.Sometimes
}

// Paced reports whether [File.Pace] may delay a write to f.
func Paced(f *File) bool { return f.Moving() || f.table.cleanerOutputOf(f) != nil }

// Pace delays a write into a segment of a partition that is moving here, or into the log cleaner's
// output for a partition that had remote segments. It waits for as long as the free space requires,
// or until ctx ends. It returns immediately for all other files.
func (f *File) Pace(ctx context.Context) {
	delay := f.table.cleanerWriteDelay(f)
	if f.Moving() {
		delay = f.table.moveThrottle.admit(f.table.disk.Reserve.UntilFull(), f.table.MovingBytes, f.table.log)
	}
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
	if delay > 0 {
		m.logLimit.Do(func() {
			log.Info("a partition is moving here faster than it can be uploaded and evicted; throttling the copy", "local", local, "free", free)
		})
	}
	return delay
}

// delay queues a write behind the writes that are already waiting, and returns its delay. The
// caller holds mu.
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

// moveWriteInterval returns the time between two writes that makes the free space last for
// moveHeadroomTime. local is the disk usage of the copies, and free is the free space, both in
// bytes.
func moveWriteInterval(local, free int64) time.Duration {
	switch {
	case local < free:
		return 0
	case free <= moveWriteSize:
		return maxMoveDelay
	}
	return min(moveHeadroomTime/time.Duration(free/moveWriteSize), maxMoveDelay)
}

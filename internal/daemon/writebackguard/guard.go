package writebackguard

import (
	"context"
	"maps"
	"path"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/volume"
)

// The kernel announces a write before it copies the data, and reports nothing afterwards. A Guard
// therefore flushes after firstFlush, and again at growing intervals in case the writer was slow to
// get a CPU. Beyond lastFlush, the kernel's periodic write-back takes over.
const (
	firstFlush = 250 * time.Microsecond
	lastFlush  = 2 * time.Second
)

// A Guard implements [fs.Guard] for the partitions that a monitor does not know to be replicated.
type Guard struct {
	monitor   *Monitor
	writeBack func(ctx context.Context, path string, inode uint64) error
	wake      chan struct{} // capacity 1

	mu      sync.Mutex
	written map[*volume.File]announcement
}

// An announcement is the last write to a segment that the kernel has announced.
type announcement struct {
	inode uint64
	at    time.Time
	due   time.Time // of the next flush
}

// NewGuard returns a guard that flushes a file of the mount with writeBack. The monitor must not be
// running yet. The caller must call Run.
func NewGuard(m *Monitor, writeBack func(ctx context.Context, path string, inode uint64) error) *Guard {
	m.guard = &Guard{monitor: m, writeBack: writeBack, wake: make(chan struct{}, 1), written: map[*volume.File]announcement{}}
	return m.guard
}

// Covers implements [fs.Guard].
func (g *Guard) Covers(f *volume.File) bool {
	p, _ := f.Location()
	return p != nil && g.monitor.exposed(p)
}

// Writing implements [fs.Guard].
func (g *Guard) Writing(f *volume.File, inode uint64) {
	now := time.Now()
	g.schedule(f, announcement{inode: inode, at: now, due: now.Add(firstFlush)})
}

// protect makes the kernel announce the next write to a partition, and flushes the earlier ones. Kafka
// syncs a segment when it rolls it, so only the active one matters.
func (g *Guard) protect(p *volume.Partition) {
	active, inode, err := p.InvalidateActive()
	if err != nil {
		g.monitor.log.Debug("cannot flush a partition that may have no other in-sync replica", "err", err)
	}
	if active != nil {
		g.schedule(active, announcement{inode: inode, due: time.Now()}) // without a time, the flush is not repeated
	}
}

func (g *Guard) schedule(f *volume.File, next announcement) {
	g.mu.Lock()
	previous, isScheduled := g.written[f]
	if isScheduled && previous.due.Before(next.due) { // a busy writer must not postpone its flush
		next.due = previous.due
	}
	if previous.at.After(next.at) {
		next.at = previous.at
	}
	g.written[f] = next
	g.mu.Unlock()

	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Run flushes the segments that are being written, until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	for {
		due, next := g.takeDue(time.Now())
		for f, inode := range due {
			g.flush(ctx, f, inode)
		}

		var later <-chan time.Time
		if !next.IsZero() {
			later = time.After(time.Until(next))
		}
		select {
		case <-ctx.Done():
			return
		case <-g.wake:
		case <-later:
		}
	}
}

// takeDue returns the inode numbers of the segments to flush now, and the time of the next flush, which
// is zero if there is none.
func (g *Guard) takeDue(now time.Time) (due map[*volume.File]uint64, next time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()

	due = map[*volume.File]uint64{}
	for f, a := range g.written {
		if !a.due.After(now) {
			due[f] = a.inode
			a.due = now.Add(firstFlush + 3*min(now.Sub(a.at), lastFlush))
			g.written[f] = a
		}
		if next.IsZero() || a.due.Before(next) {
			next = a.due
		}
	}

	maps.DeleteFunc(g.written, func(f *volume.File, a announcement) bool {
		_, flushesNow := due[f]
		return flushesNow && now.Sub(a.at) > lastFlush
	})
	return due, next
}

func (g *Guard) flush(ctx context.Context, f *volume.File, inode uint64) {
	p, name := f.Location()
	if p == nil { // the broker has deleted the segment
		return
	}

	if err := g.writeBack(ctx, path.Join(p.Path(), name), inode); err != nil {
		g.monitor.log.Debug("cannot flush a segment that may have no other in-sync replica", "err", err)
	}
}

package volume

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/status"
)

// With the kernel's write-back cache, a backing file may lack the broker's latest writes, at its
// end or in its middle. The backing file does not show this, because a segment that ends at a batch
// boundary passes verification. A sealed segment is therefore read only when the kernel has sent
// all of its dirty pages. That is the case if the segment is not open for writing, because the
// kernel flushes at the last close, or if an fsync has arrived after the segment was sealed.
//
// A broker does not write to a sealed segment. If one does anyway, the WRITE arrives later and
// changes the uploaded segment like any other write. An eviction waits for such writes; see
// drainDirtyPages.
//
// An fsync counts from the arrival of its request. By then the kernel has sent everything that was
// written before the call, and it blocks write(2) on the file until the fsync ends. The flush at a
// close gives no such guarantee about other writers.

const (
	// flushTimeout is the timeout of Options.Flush.
	flushTimeout = 30 * time.Second
	// After a failed flush, the backoff for the same file doubles from the minimum to the maximum.
	flushBackoffMin = time.Second
	flushBackoffMax = time.Minute
)

// writeback makes the kernel write back its dirty pages of a file before tierfs relies on the
// backing file. It has no lock, and its callers hold none.
type writeback struct {
	enabled bool                                                                 // Options.Writeback
	fsync   func(ctx context.Context, path string, ino uint64) error             // Options.Flush; may be nil
	resize  func(ctx context.Context, path string, ino uint64, size int64) error // Options.Resize; may be nil
	// writeFile is Options.WriteFile, and may be nil.
	writeFile func(ctx context.Context, path string, content []byte, like *unix.Stat_t) error
	log       *slog.Logger

	clock           logicalClock
	invalidateAttrs atomic.Pointer[func(linux.Handle) bool] // see Transfers.OnEvicting
}

// A logicalClock orders two kinds of events in a volume: the arrival of an fsync, and the
// appearance of a segment. Each event gets a tick.
//
// Segments that a fresh mount finds have tick 0, at which the kernel had no dirty pages. Segments
// that a takeover finds have tick 1, because the new daemon knows of no earlier fsync.
type logicalClock struct {
	n       atomic.Int64
	first   int64
	opening bool // set while Open runs, when there is no concurrent use
}

func (t *logicalClock) begin(takeover bool) {
	t.n.Store(1)
	t.opening = true
	if takeover {
		t.first = 1
	}
}

func (t *logicalClock) opened() { t.opening = false }

// next returns the tick for an event that happens now.
func (t *logicalClock) next() int64 {
	if t.opening {
		return t.first
	}
	return t.n.Add(1)
}

// Sync is an fsync request that has arrived and is not finished yet.
type Sync struct {
	f    *File
	tick int64
}

// Syncing reports that an fsync request for the file has arrived through the mount. The caller must
// call it before it does any work for the request, and must call Done on the result before it
// responds.
func (f *File) Syncing() Sync { return Sync{f, f.table.writeback.clock.next()} }

// Done reports the end of the fsync. ok is set if the fsync succeeded.
func (s Sync) Done(ok bool) {
	if !ok {
		return
	}
	f := s.f
	synced := &f.synced
	have := int64(0)
	for have < s.tick && !synced.CompareAndSwap(have, s.tick) {
		have = synced.Load()
	}
	if f.dirty.Swap(false) || s.f.table.writeback.enabled { // an upload or eviction may be waiting for the fsync
		s.f.table.fileChanged(f)
	}
}

// mayHaveDirtyPages reports whether the kernel may have dirty pages of the file that were written
// before the given tick.
func (f *File) mayHaveDirtyPages(before int64) bool {
	return f.table.writeback.enabled && f.writers.Load() > 0 && f.synced.Load() < before
}

// flushSegment makes the kernel write back its dirty pages of a sealed segment, or fails with a
// [*Refused]. fd is any descriptor of the segment.
func (w *writeback) flushSegment(ctx context.Context, p *Partition, s Segment, fd int) error {
	if !w.enabled {
		return nil
	}
	sealed, reason := p.sealedAt(s.Start)
	if reason != "" {
		return refuse(reason)
	}
	return w.flush(ctx, s.File, fd, join(p.Path(), s.Name()), func() bool { return s.File.mayHaveDirtyPages(sealed) })
}

// flushSidecar is flushSegment for a sidecar file. The broker may map such a file, so the kernel
// can have dirty pages even without the write-back cache, and an upload refuses a dirty sidecar.
// After a takeover the file may count as dirty forever, so it is flushed in that case too.
func (w *writeback) flushSidecar(ctx context.Context, p *Partition, s Segment, dir int, name string) error {
	fd, err := linux.Open(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	h, err := linux.HandleAt(fd, "")
	if err != nil {
		return err
	}
	f := p.table.knownFile(h)
	if f == nil { // the file is not open
		return nil
	}
	sealed, reason := p.sealedAt(s.Start)
	if reason != "" {
		return refuse(reason)
	}
	return w.flush(ctx, f, fd, join(p.Path(), name), func() bool {
		return f.mayHaveDirtyPages(sealed) || (f.dirty.Load() && f.reopened.Load())
	})
}

// flush makes the kernel write back its dirty pages of a file, if needed reports that there may be
// any.
func (w *writeback) flush(ctx context.Context, f *File, fd int, path string, needed func() bool) error {
	if !needed() {
		return nil
	}
	if !w.canFlush(f) {
		return refuse(status.ReasonDirtyPages)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return linux.PathError("stat", path, err)
	}
	limited, cancel := context.WithTimeout(ctx, flushTimeout)
	err := w.fsync(limited, path, st.Ino)
	cancel()
	switch {
	case !needed():
		if rare := f.rare(); rare != nil {
			rare.flush.reset()
		}
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	backoff := f.ensureRare().flush.failed(time.Now())
	w.log.Warn("the kernel failed to write back a file's dirty pages; retrying", "file", path, "in", backoff, "err", err)
	return refuse(status.ReasonDirtyPages)
}

// flushBackoff delays the next flush of a file after a failure.
type flushBackoff struct {
	last atomic.Pointer[flushFailure] // nil if the last flush succeeded, or there was none
}

// A flushFailure records a failed flush. It is immutable.
type flushFailure struct {
	backoff time.Duration
	until   time.Time
}

func (p *flushBackoff) active(now time.Time) bool {
	last := p.last.Load()
	return last != nil && now.Before(last.until)
}

func (p *flushBackoff) failed(now time.Time) time.Duration {
	for {
		last := p.last.Load()
		next := &flushFailure{backoff: flushBackoffMin}
		if last != nil {
			next.backoff = clock.Backoff(last.backoff, flushBackoffMax, 1)
		}
		next.until = now.Add(next.backoff)
		if p.last.CompareAndSwap(last, next) {
			return next.backoff
		}
	}
}

func (p *flushBackoff) reset() { p.last.Store(nil) }

// canFlush reports whether the kernel can be asked now to write back a file.
func (w *writeback) canFlush(f *File) bool {
	rare := f.rare()
	backsOff := rare != nil && rare.flush.active(time.Now())
	return w.fsync != nil && !backsOff
}

// mayBeDirty reports whether the kernel may have dirty pages of a file that is sealed and synced.
func (w *writeback) mayBeDirty(f *File) bool { return w.enabled && f.Writable() }

// drain makes the kernel forget the attributes of a file that is being evicted, and then write back
// all that was written until now. It fails with a [*Refused] if dirty pages may remain.
func (w *writeback) drain(ctx context.Context, f *File, fd int, path string) error {
	if invalidate := w.invalidateAttrs.Load(); invalidate != nil && *invalidate != nil && !(*invalidate)(f.handle) {
		return refuse(status.ReasonDirtyPages)
	}
	now := w.clock.next()
	return w.flush(ctx, f, fd, path, func() bool { return f.mayHaveDirtyPages(now) })
}

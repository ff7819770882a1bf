package tier

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/handle"
	"github.com/tierfs/tierfs/internal/sys"
	"github.com/tierfs/tierfs/layout"
)

// Where the kernel writes back, the file below may lack what the broker wrote last, at
// its end or in its middle, and nothing below tells: a segment that ends at a batch is
// whole to whoever walks it. So a sealed segment is read only when the kernel has sent
// everything: nobody has it open for writing (the kernel flushes at the last close), or
// an fsync of it has come after it was sealed. Its broker writes no more to it then;
// if one does all the same, that WRITE comes later and changes an uploaded segment as any
// other, and an eviction waits for it: see drainDirtyPages.
//
// An fsync counts from when its request came in: by then the kernel had sent what was
// written before the call, and it lets no write(2) of that file in while it lasts. A
// flush at a close gives no such word about others who write.

// ReasonUnsent is why a segment waits while the kernel writes back.
const ReasonUnsent layout.Reason = "the kernel may hold unwritten pages of it"

const (
	// flushTimeout is how long Options.Flush may take.
	flushTimeout = 30 * time.Second
	// After a failure of it, the same file is not tried again for so long.
	flushBackoffMin = time.Second
	flushBackoffMax = time.Minute
)

// writeback makes the kernel write back its dirty pages of a file before tierfs relies on the
// backing file. It has no lock, and its callers hold none.
type writeback struct {
	enabled bool                                                     // Options.Writeback
	fsync   func(ctx context.Context, path string, ino uint64) error // Options.Flush; may be nil
	log     *slog.Logger

	clock           logicalClock
	invalidateAttrs atomic.Pointer[func(handle.Handle) bool] // see Volume.OnLeave
}

// logicalClock number what happens in a volume: fsyncs that come in and segments that become
// known. What a plain start finds is of tick 0, at which everything had been sent. A
// successor knows of no fsync before it: what it finds is of tick 1.
type logicalClock struct {
	n       atomic.Int64
	first   int64
	opening bool // while Open runs, which is alone
}

func (t *logicalClock) begin(takeover bool) {
	t.n.Store(1)
	t.opening = true
	if takeover {
		t.first = 1
	}
}

func (t *logicalClock) opened() { t.opening = false }

// next is the tick of what happens now.
func (t *logicalClock) next() int64 {
	if t.opening {
		return t.first
	}
	return t.n.Add(1)
}

// Sync is an fsync that has come in and is not done yet.
type Sync struct {
	f    *File
	tick int64
}

// Syncing tells that an fsync of the file through the mount has come in. Call it before
// anything is done for it, and Done of what it returns before it is answered.
func (f *File) Syncing() Sync { return Sync{f, f.v.writeback.clock.next()} }

// Done tells how the fsync ended; ok: it succeeded.
func (s Sync) Done(ok bool) {
	if !ok {
		return
	}
	f := s.f
	for synced, have := &f.ensureUse().synced, int64(0); have < s.tick && !synced.CompareAndSwap(have, s.tick); have = synced.Load() {
	}
	if f.dirty.Swap(false) || f.v.writeback.enabled { // somebody may wait for it
		f.v.fileChanged(f)
	}
}

// mayHaveDirtyPages reports whether the kernel may hold something of the file that was written
// before a tick.
func (f *File) mayHaveDirtyPages(before int64) bool {
	return f.v.writeback.enabled && f.writers.Load() > 0 && f.ensureUse().synced.Load() < before
}

// sealedAt is the tick at which the segment was sealed.
func (p *Partition) sealedAt(start uint64) (int64, layout.Reason) {
	p.v.mu.RLock()
	defer p.v.mu.RUnlock()
	i, ok := p.find(start)
	switch {
	case !ok:
		return 0, ReasonGone
	case i+1 >= len(p.segments):
		return 0, ReasonActive
	}
	return p.segments[i+1].addedTick, ""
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
	fd, err := sys.Open(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	h, err := handle.At(fd, "")
	if err != nil {
		return err
	}
	f := p.v.knownFile(h)
	if f == nil { // the file is not open
		return nil
	}
	sealed, reason := p.sealedAt(s.Start)
	if reason != "" {
		return refuse(reason)
	}
	return w.flush(ctx, f, fd, join(p.Path(), name), func() bool {
		return f.mayHaveDirtyPages(sealed) || f.dirty.Load() && f.ensureUse().reopened.Load()
	})
}

// flush makes the kernel write back its dirty pages of a file, if must reports that there may be any.
func (w *writeback) flush(ctx context.Context, f *File, fd int, path string, needed func() bool) error {
	if !needed() {
		return nil
	}
	if !w.canFlush(f) {
		return refuse(ReasonUnsent)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return sys.PathError("stat", path, err)
	}
	limited, cancel := context.WithTimeout(ctx, flushTimeout)
	err := w.fsync(limited, path, st.Ino)
	cancel()
	switch {
	case !needed():
		f.ensureUse().flush.reset()
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	}
	backoff := f.ensureUse().flush.failed(time.Now())
	w.log.Warn("the kernel failed to write back a file's dirty pages; retrying", "file", path, "in", backoff, "err", err)
	return refuse(ReasonUnsent)
}

// flushBackoff is when a file is flushed again after a failure.
type flushBackoff struct {
	last atomic.Pointer[flushFailure] // nil: it worked, or nobody has tried
}

// flushFailure never changes.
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
		last, next := p.last.Load(), &flushFailure{backoff: flushBackoffMin}
		if last != nil {
			next.backoff = min(2*last.backoff, flushBackoffMax)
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
	return w.fsync != nil && !f.ensureUse().flush.active(time.Now())
}

// mayBeDirty reports whether the kernel may have dirty pages of a file that is sealed and synced.
func (w *writeback) mayBeDirty(f *File) bool { return w.enabled && f.Writable() }

// drain makes the kernel forget the attributes of a file that is being evicted, and then write back
// all that was written until now. It fails with a [*Refused] if dirty pages may remain.
func (w *writeback) drain(ctx context.Context, f *File, fd int, path string) error {
	if invalidate := w.invalidateAttrs.Load(); invalidate != nil && *invalidate != nil && !(*invalidate)(f.handle) {
		return refuse(ReasonUnsent)
	}
	now := w.clock.next()
	return w.flush(ctx, f, fd, path, func() bool { return f.mayHaveDirtyPages(now) })
}

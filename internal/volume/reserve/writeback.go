package reserve

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	// retryEvery is how often a write that waits for space is retried, and logEvery how often it is
	// logged.
	retryEvery = time.Second
	logEvery   = time.Minute
)

// Writeback runs a write of bytes that the kernel has already accepted. do must write all the bytes
// on each call, and hold no lock between calls. If the disk or a quota has no space, do is retried
// with a part of the reserve. Once the reserve is exhausted, Writeback waits for space until ctx
// ends; ctx must be the mount's context, not the request's. The bytes are lost only in that case,
// or if do fails for another reason. Such a failure is logged, and marks the volume as full if the
// disk accepts no other write either.
//
// Writeback also marks the volume as full when a write leaves little free space, because the broker
// keeps writing until it sees an error. This check costs a statfs(2).
func (r *Reserve) Writeback(ctx context.Context, do func() error) error {
	w := r.newWaiter("the disk is full and the reserve cannot help; write-back of dirty pages is waiting for free space")
	for {
		seen := r.releases.Load()
		err := do()
		switch {
		case err == nil:
			r.Wrote()
			return nil
		case isTransient(err):
		case !linux.NoSpace(err):
			r.reportLost(err)
			return err
		case isSegmentSpaceError(err):
			r.Wrote()
		default:
			r.markFull(err)
			if r.release(seen, 0) {
				continue
			}
		}
		if err := w.wait(ctx, err); err != nil {
			return err
		}
	}
}

// Mapped runs a write of pages that a process has modified through a memory mapping, on a mount
// without a write-back cache. do gets space from the reserve as in [Reserve.Writeback], but never
// waits.
func (r *Reserve) Mapped(do func() error) error {
	for {
		seen := r.releases.Load()
		err := do()
		if !linux.NoSpace(err) || isSegmentSpaceError(err) || !r.release(seen, 0) {
			return err
		}
	}
}

// Wrote marks the volume as full if a write-back has left little free space. [Reserve.Writeback]
// calls it.
func (r *Reserve) Wrote() {
	if r.Full() {
		return
	}
	r.mu.Lock()
	threshold := r.fullThreshold()
	r.mu.Unlock()
	if threshold > 0 && r.space().Available < threshold {
		r.markFull(unix.ENOSPC)
	}
}

// release frees up to 1.25 MiB of the large file for a write that lacked space, unless space was
// released for another write in the meantime: seen is the value of r.releases before the write.
// release leaves at least keep bytes, and returns false if nothing more can be freed.
func (r *Reserve) release(seen, keep int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.releases.Load() != seen {
		return true
	}
	if r.large.size <= keep || !r.shrink(max(r.large.size-largestWrite, keep)) {
		return false
	}
	r.releases.Add(1)
	r.log.Info("the disk is full; released part of the write-back reserve for a write", "left", r.large.size)
	return true
}

// markFull marks the volume as full, with the error of a failed write as the reason.
func (r *Reserve) markFull(err error) {
	errno, ok := errors.AsType[unix.Errno](err)
	if !ok {
		errno = unix.EIO
	}
	defer r.notify()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state.set(errno)
}

// isTransient reports whether err only means a temporary shortage of a system resource.
func isTransient(err error) bool {
	return errors.Is(err, unix.ENOMEM) || errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR)
}

// reportLost logs bytes that the kernel accepted but the disk did not. If the disk accepts no other
// writes either, reportLost marks the volume as full, because the kernel would otherwise accept the
// broker's next write.
func (r *Reserve) reportLost(err error) {
	r.log.Error("write-back failed and data that the kernel had accepted is lost; the next fsync of the file fails", "err", err, alert.Event())
	r.mu.Lock()
	broken := r.large.probe()
	r.mu.Unlock()
	if broken != nil {
		r.markFull(broken)
	}
}

// waiter is a write that waits for space, and logs that once a minute.
type waiter struct {
	r        *Reserve
	message  string // the log message
	logLimit rate.Sometimes
}

func (r *Reserve) newWaiter(message string) *waiter {
	return &waiter{r: r, message: message, logLimit: rate.Sometimes{Interval: logEvery}}
}

// wait returns nil when the write that failed with err should be retried, or an error when ctx
// ends.
func (w *waiter) wait(ctx context.Context, err error) error {
	w.logLimit.Do(func() { w.r.log.Log(ctx, slog.LevelError, w.message, "err", err) })
	again := time.NewTimer(retryEvery)
	defer again.Stop()
	select {
	case <-ctx.Done():
		return errors.Join(err, ctx.Err())
	case <-w.r.freed:
	case <-again.C:
	}
	return nil
}

package reserve

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// retryEvery is how often a write that waits for room is tried again, sayEvery how often the log is told.
	retryEvery = time.Second
	sayEvery   = time.Minute
)

// Writeback runs a write of bytes that the kernel has accepted. do writes all of them each time it is called, and holds no lock in
// between. Where the disk or a quota has no room, do is run again with a part of the reserve; when that is used up, Writeback waits
// for room until ctx ends, which is the mount's and not the request's. The bytes are lost only then, or if do fails for another
// reason: the log says so, and if the disk takes no other write either, the volume is full.
//
// It also makes the volume full when a write leaves little room: the broker goes on writing until it learns of that. That costs a
// statfs(2).
func (r *Reserve) Writeback(ctx context.Context, do func() error) error {
	w := waiter{r: r, what: "the disk is full and the reserve cannot help; write-back of dirty pages is waiting for free space"}
	for {
		seen := r.given.Load()
		err := do()
		switch {
		case err == nil:
			r.Wrote()
			return nil
		case isPassing(err):
		case !NoSpace(err):
			r.lost(err)
			return err
		case isLarge(err):
			r.Wrote()
		default:
			r.refuse(err)
			if r.give(seen, 0) {
				continue
			}
		}
		if err := w.wait(ctx, err); err != nil {
			return err
		}
	}
}

// Mapped runs a write of pages that somebody has changed in memory, where the kernel gathers no other writes. do gets room from the
// reserve as in [Reserve.Writeback], but waits for none.
func (r *Reserve) Mapped(do func() error) error {
	for {
		seen := r.given.Load()
		err := do()
		if !NoSpace(err) || isLarge(err) || !r.give(seen, 0) {
			return err
		}
	}
}

// Wrote makes the volume full when a write of what the kernel has accepted has left little room. [Reserve.Writeback] calls it.
func (r *Reserve) Wrote() {
	if r.Full() {
		return
	}
	r.mu.Lock()
	lowest := r.lowest()
	r.mu.Unlock()
	if lowest > 0 && r.space().Available < lowest {
		r.refuse(unix.ENOSPC)
	}
}

// give frees up to 1.25 MiB of the large file for a write that found no room, unless another write has just got some: given was seen
// before the write. It leaves least bytes, and returns false if there are no more.
func (r *Reserve) give(seen, least int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.given.Load() != seen {
		return true
	}
	if r.large.size <= least || !r.shrink(max(r.large.size-largestWrite, least)) {
		return false
	}
	r.given.Add(1)
	r.log.Info("the disk is full; released part of the write-back reserve for a write", "left", r.large.size)
	return true
}

// refuse makes the volume full for the reason that a write failed with.
func (r *Reserve) refuse(err error) {
	errno, ok := errors.AsType[unix.Errno](err)
	if !ok {
		errno = unix.EIO
	}
	defer r.tell()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state.set(errno)
}

// isPassing reports whether an error says only that the system is short of something for now.
func isPassing(err error) bool {
	return errors.Is(err, unix.ENOMEM) || errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR)
}

// lost tells of bytes that the kernel has accepted and the disk has not. If the disk takes no others, the broker has to learn that
// from its next write: the kernel would accept it.
func (r *Reserve) lost(err error) {
	r.log.Error("write-back failed and data that the kernel had accepted is lost; the next fsync of the file fails", "err", err)
	r.mu.Lock()
	broken := r.large.probe()
	r.mu.Unlock()
	if broken != nil {
		r.refuse(broken)
	}
}

// waiter is a write that waits for room, and says so once a minute.
type waiter struct {
	r    *Reserve
	what string // for the log
	said time.Time
}

// wait returns nil when the write that failed with err is to be tried again, and an error when ctx ends.
func (w *waiter) wait(ctx context.Context, err error) error {
	if now := time.Now(); now.Sub(w.said) >= sayEvery {
		w.said = now
		w.r.log.Log(ctx, slog.LevelError, w.what, "err", err)
	}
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

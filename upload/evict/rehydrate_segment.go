package evict

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/loop"
)

// rehydration is the state of one Rehydrate call.
type rehydration struct {
	e        *Evictor
	o        RehydrateOptions
	limiter  *rate.Limiter
	watchdog *time.Timer // ends the call unless resetWatchdog keeps resetting it

	mu          sync.Mutex // guards the fields below
	done, total int64      // bytes
	reported    time.Time  // when Progress was last called
	result      RehydrateResult
}

// progressInterval is the minimum time between two calls of Progress, except for the final call.
const progressInterval = 200 * time.Millisecond

// checkSpace returns a [*NoSpaceError] if rehydrating the segments would exceed the disk usage
// limit.
func (r *rehydration) checkSpace(segs []storedSegment) error {
	percent := r.e.retention.Load().DiskHigh
	if percent <= 0 || percent > 99 {
		percent = 99
	}
	disk, err := r.e.disk()
	if err != nil {
		return err
	}
	e := &NoSpaceError{Free: max(-disk.over(percent), 0), Percent: percent}
	for _, s := range segs {
		if s.remote() {
			e.Segments++
			e.Need += s.Record.Size
		}
	}
	if e.Need <= e.Free {
		return nil
	}
	return e
}

// progress counts downloaded bytes and reports them to the caller.
func (r *rehydration) progress(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done += bytes
	if now := time.Now(); r.o.Progress != nil && (r.done == r.total || now.Sub(r.reported) >= progressInterval) {
		r.reported = now
		r.o.Progress(r.done, r.total)
	}
}

// segment rehydrates one segment, and releases its object if its topic is no longer tiered. An
// error ends the whole call, so a segment that is merely unreadable is counted in Stayed instead.
func (r *rehydration) segment(ctx context.Context, s storedSegment) error {
	defer r.resetWatchdog()
	if s.remote() {
		if err := r.checkSpace([]storedSegment{s}); err != nil {
			return fmt.Errorf("the disk filled up during rehydration: %w", err)
		}
		why, err := r.fetch(ctx, s)
		if err != nil || why != "" {
			r.stayed(s, why)
			return err
		}
		r.count(&r.result.Back, s)
	} else if err := r.keepLocal(ctx, s); err != nil {
		return err
	}
	if !r.o.Off {
		return nil
	}
	err := r.e.Volume.Transfers.ReleaseUpload(ctx, s.File)
	if r.e.Volume.Damage.Has(s.File) {
		r.stayed(s, status.ReasonDamaged)
		return nil
	}
	if err != nil && !s.gone() {
		return fmt.Errorf("%s: %w", s, err)
	}
	r.count(&r.result.GivenUp, s)
	return nil
}

// keepLocal treats a local segment as rehydrated. A previous daemon may have rehydrated it for the
// same command, and retention would otherwise evict it again.
func (r *rehydration) keepLocal(ctx context.Context, s storedSegment) error {
	err := r.e.Volume.Transfers.RehydrateOnRequest(ctx, s.File, r.pace)
	if err == nil || s.gone() {
		return nil
	}
	return fmt.Errorf("%s: %w", s, err)
}

// resetWatchdog postpones the watchdog.
func (r *rehydration) resetWatchdog() { r.watchdog.Reset(DownloadStallTimeout) }

func (r *rehydration) count(a *Amount, s storedSegment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a.Add(s.Record.Size)
}

func (r *rehydration) stayed(s storedSegment, why layout.Reason) {
	if why == "" || why == status.ReasonGone {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.result.Stayed[why]
	a.Add(s.Record.Size)
	r.result.Stayed[why] = a
}

// fetch downloads a segment, or returns why it stays remote. It retries while the store is failing,
// for up to rehydrateTimeout without progress.
func (r *rehydration) fetch(ctx context.Context, s storedSegment) (layout.Reason, error) {
	received := int64(0)
	furthest := int64(0)
	since := time.Now()
	pace := func(ctx context.Context, n int) error {
		received += int64(n)
		if received > furthest { // a retry that fails at the same offset is no progress
			furthest = received
			since = time.Now()
		}
		r.progress(int64(n))
		return r.pace(ctx, n)
	}
	for try := 0; ; try++ {
		err := r.e.Volume.Transfers.RehydrateOnRequest(ctx, s.File, pace)
		if err == nil {
			r.progress(s.Record.Size - received)
			r.e.Log.Debug("rehydrated a segment", "segment", s.String(), "bytes", s.Record.Size)
			return "", nil
		}
		r.progress(-received)
		received = 0
		var refused *volume.Refused
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case errors.As(err, &refused):
			return refused.Reason, nil
		case s.gone():
			return status.ReasonGone, nil
		case errors.Is(err, objstore.ErrNotFound):
			return status.ReasonLost, nil
		case errors.Is(err, objstore.ErrArchived):
			return status.ReasonArchived, nil
		case linux.NoSpace(err), errors.Is(err, objstore.ErrAuth), errors.Is(err, objstore.ErrConfig):
			return "", fmt.Errorf("%s: %w", s, err)
		case !objstore.Retryable(err):
			r.e.Log.Error("cannot rehydrate a segment", "segment", s.String(), "err", err)
			return status.ReasonUnreadable, nil
		case time.Since(since) >= rehydrateTimeout:
			return "", fmt.Errorf("%s: the store has been failing for %v: %w", s, rehydrateTimeout, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(loop.Backoff(try, r.e.BackoffMax)):
		}
	}
}

// pace waits until the call's bandwidth limit allows n more bytes.
func (r *rehydration) pace(ctx context.Context, n int) error {
	for n > 0 {
		piece := min(n, r.limiter.Burst())
		if err := r.limiter.WaitN(ctx, piece); err != nil {
			return err
		}
		r.resetWatchdog()
		n -= piece
	}
	return nil
}

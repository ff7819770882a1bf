// Package stall ends transfers that make no progress, however long they take otherwise.
//
// [WithTimeout] returns a context that has some time left. Waiting uses up that time, and each
// transferred byte earns some of it back, up to the timeout. With a timeout of 5 s and a minimum
// rate of 1 KiB/s, a transfer of 2 KiB/s never ends, and one that gets a byte every second ends
// after 5 s, like one that gets nothing.
//
// Such contexts can be nested. Progress and pauses apply to all that enclose the given context, and
// do nothing if there is none. All functions are safe for concurrent use.
package stall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// MinRate is the usual rate in bytes per second below which a transfer counts as hung.
const MinRate = 1 << 10

// drainTime is how much more than the timeout an upload can earn. Its bytes count when they are
// passed to the socket, and on a thin link they arrive much later.
const drainTime = 30 * time.Second

// MaxUploadGap is how long a PUT may take for the bytes in its socket and the response: the default
// of objstore.DeadlineOptions.Put, plus drainTime.
const MaxUploadGap = 30*time.Second + drainTime

type watchdogKey struct{}

// watchdog is a context that ends when it has no time left.
type watchdog struct {
	context.Context
	cancel  context.CancelCauseFunc
	outer   *watchdog // may be nil
	timeout time.Duration
	minRate int64

	mu      sync.Mutex    // guards the fields below
	left    time.Duration // at the time updated
	updated time.Time
	pauses  int
	timer   *time.Timer // may fire early, so that progress need not reset it
	armed   bool
}

// WithTimeout is like [context.WithTimeout], but limits the time without progress. minRate is in
// bytes per second.
func WithTimeout(ctx context.Context, timeout time.Duration, minRate int64) (context.Context, context.CancelFunc) {
	w := &watchdog{outer: innermost(ctx), timeout: timeout, minRate: minRate, left: timeout, updated: time.Now()}
	w.Context, w.cancel = context.WithCancelCause(ctx)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(timeout, w.check)
	w.armed = true

	return w, func() {
		w.cancel(nil)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.timer.Stop()
	}
}

// Timeout returns the timeout of the innermost [WithTimeout] of ctx, or 0.
func Timeout(ctx context.Context) time.Duration {
	if w := innermost(ctx); w != nil {
		return w.timeout
	}
	return 0
}

func innermost(ctx context.Context) *watchdog {
	w, _ := ctx.Value(watchdogKey{}).(*watchdog)
	return w
}

// Value implements context.Context.
func (w *watchdog) Value(key any) any {
	if key == (watchdogKey{}) {
		return w
	}
	return w.Context.Value(key)
}

// Err reports a stall as an expired deadline, because a cancellation would not count as a failure.
func (w *watchdog) Err() error {
	err := w.Context.Err()
	if err != nil && errors.Is(context.Cause(w.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// check ends the context if it has no time left, and otherwise checks again later.
func (w *watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.update()
	w.armed = false

	if w.left <= 0 {
		w.cancel(fmt.Errorf("%w: no progress for %v", context.DeadlineExceeded, w.timeout))
	}
	w.arm()
}

// update deducts the time since the last update. The caller holds w.mu.
func (w *watchdog) update() {
	now := time.Now()
	if w.pauses == 0 {
		w.left -= now.Sub(w.updated)
	}
	w.updated = now
}

// arm schedules a check, unless none is needed. The caller holds w.mu.
func (w *watchdog) arm() {
	if !w.armed && w.pauses == 0 && w.Context.Err() == nil {
		w.timer.Reset(w.left)
		w.armed = true
	}
}

// record credits bytes to w and all that enclose it, up to their timeouts plus extra, and adds to
// their numbers of pauses. w may be nil.
func (w *watchdog) record(bytes int, extra time.Duration, pauses int) {
	for ; w != nil; w = w.outer {
		w.mu.Lock()
		w.update()
		earned := time.Duration(bytes) * time.Second / time.Duration(w.minRate)
		w.left = max(w.left, min(w.left+earned, w.timeout+extra))
		w.pauses += pauses
		w.arm()
		w.mu.Unlock()
	}
}

// Pause stops the clock, for a wait that is not the store's fault. Call resume exactly once.
func Pause(ctx context.Context) (resume func()) {
	w := innermost(ctx)
	w.record(0, 0, 1)
	return func() { w.record(0, 0, -1) }
}

// Source returns a reader for the body of an upload. Its bytes count as progress, and the clock
// stops while it waits for r, which may apply a rate limit or download the bytes.
func Source(ctx context.Context, r io.ReaderAt) io.ReaderAt { return source{innermost(ctx), r} }

type source struct {
	w *watchdog
	r io.ReaderAt
}

func (s source) ReadAt(p []byte, off int64) (int, error) {
	s.w.record(0, 0, 1)
	n, err := s.r.ReadAt(p, off)
	s.w.record(n, drainTime, -1)
	return n, err
}

// Download returns a reader for the body of a response that has just begun, which restarts the
// innermost timeout. The bytes count as progress, and until the reader is closed, the clock runs
// only during its reads. The reader is not safe for concurrent use.
func Download(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	w := innermost(ctx)
	if w == nil {
		return body
	}

	resume := Pause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left = max(w.left, w.timeout)

	return &download{w: w, body: body, resume: sync.OnceFunc(resume)}
}

type download struct {
	w      *watchdog
	body   io.ReadCloser
	resume func() // idempotent
}

func (d *download) Read(p []byte) (int, error) {
	d.w.record(0, 0, -1)
	n, err := d.body.Read(p)
	d.w.record(n, 0, 1)
	return n, err
}

func (d *download) Close() error {
	d.resume()
	return d.body.Close()
}

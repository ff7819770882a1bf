package objstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/objstore/stall"
	"github.com/tierfs/tierfs/metrics"
)

// RetryOptions controls how long a call is retried. A zero field selects the default.
type RetryOptions struct {
	// Total is how long a call is retried if its context has no deadline. The time counts from the
	// first failure, and again from the next one once a download has advanced. The default is 90 s.
	Total time.Duration
	// Patience is how long a call may fail without making progress; 0 means no limit of its own.
	// Delays that a throttling store requests with Retry-After do not count.
	Patience time.Duration
	// The backoff before attempt n+1 is random between 0 and Base × 2^(n-1), and at most Max.
	// Throttle replaces Base after ErrThrottled. The defaults are 100 ms, 1 s and 10 s.
	Base, Throttle, Max time.Duration
	// Metrics counts the retries. It may be nil.
	Metrics *metrics.Store
}

func (o RetryOptions) withDefaults() RetryOptions {
	if o.Total == 0 {
		o.Total = 90 * time.Second
	}
	if o.Base == 0 {
		o.Base = 100 * time.Millisecond
	}
	if o.Throttle == 0 {
		o.Throttle = time.Second
	}
	if o.Max == 0 {
		o.Max = 10 * time.Second
	}
	return o
}

// WithRetry retries calls to s that failed with a Retryable error, using exponential backoff with
// jitter. If a backoff would not end before the call's deadline, or within Patience, the last error
// is returned immediately. After a broken connection, the reader of a GetRange resumes with a new
// range request.
func WithRetry(s Store, o RetryOptions) Store { return &retrying{s, o.withDefaults()} }

// throttledTimeout is how long RetryThrottled continues if the store sends no Retry-After.
const throttledTimeout = 15 * time.Second

// RetryThrottled calls request, and calls it again with the backoff of [WithRetry] for as long as it
// fails with [ErrThrottled]. It is for the requests that do not pass through the decorators: those
// of a probe and of an [Inspector].
func RetryThrottled(ctx context.Context, request func() error) error {
	r := retrying{o: RetryOptions{Patience: throttledTimeout}.withDefaults()}
	for j := r.job(ctx, ""); ; {
		err := request()
		if !errors.Is(err, ErrThrottled) {
			return err
		}
		if err = j.sleep(ctx, err); err != nil {
			return err
		}
	}
}

type retrying struct {
	s Store
	o RetryOptions
}

// job is the state of one call across its attempts.
type job struct {
	o        RetryOptions
	op       string
	deadline time.Time // of the context, or zero
	expires  time.Time // when Total is over; zero until a failure
	received int       // bytes since expires was last cleared
	retries  int       // retries since the last progress
	failing  time.Time // the first failure since the last progress, or zero
}

func (r *retrying) job(ctx context.Context, op string) *job {
	j := &job{o: r.o, op: op}
	j.deadline, _ = ctx.Deadline()
	j.o.Total = max(j.o.Total, stall.Timeout(ctx)) // the caller is prepared to wait for that long
	return j
}

// sleep waits before the next attempt. It returns an error if the job has to give up.
func (j *job) sleep(ctx context.Context, err error) error {
	noteError(ctx, err)
	if ctx.Err() != nil || !Retryable(err) || errors.Is(err, ErrInvalid) {
		return err
	}
	wait := max(j.backoff(errors.Is(err, ErrThrottled)), RetryAfter(err))
	if errors.Is(err, ErrOpen) {
		wait = RetryAfter(err) // no request was sent, so wait only until the next probe
	}
	var requested time.Duration
	if errors.Is(err, ErrThrottled) {
		requested = RetryAfter(err)
	}
	if !time.Now().Add(wait).Before(j.end(requested)) {
		if requested > 0 {
			return fmt.Errorf("%w (Retry-After is %v, which exceeds the timeout)", err, requested.Round(time.Second))
		}
		return err
	}
	j.retries++
	if !clock.Sleep(ctx, wait) {
		return fmt.Errorf("%w, after: %w", context.Cause(ctx), err)
	}
	j.o.Metrics.Retry(j.op)
	return nil
}

// end returns the time at which the job, which has just failed, has to give up. requested is the
// store's Retry-After, which extends Patience.
func (j *job) end(requested time.Duration) time.Time {
	if j.failing.IsZero() {
		j.failing = time.Now()
	}
	j.failing = j.failing.Add(requested)
	if j.expires.IsZero() {
		j.expires = time.Now().Add(j.o.Total)
	}

	end := j.deadline
	if end.IsZero() {
		end = j.expires
	}

	impatient := j.failing.Add(j.o.Patience)
	if j.o.Patience > 0 && impatient.Before(end) {
		return impatient
	}
	return end
}

// minAdvance is the number of bytes that restarts Total. A store that sends a few bytes in each
// attempt must not keep a call alive.
const minAdvance = 16 << 10

// progress resets the failure counters after the job has received n bytes.
func (j *job) progress(n int) {
	j.retries = 0
	j.failing = time.Time{}

	j.received += n
	if j.received >= minAdvance {
		j.received = 0
		j.expires = time.Time{}
	}
}

func (j *job) backoff(throttled bool) time.Duration {
	base := j.o.Base
	if throttled {
		base = j.o.Throttle
	}
	limit := clock.Backoff(base, j.o.Max, j.retries)
	return rand.N(limit + 1)
}

func (j *job) do(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil {
			return nil
		}
		if err = j.sleep(ctx, err); err != nil {
			return err
		}
	}
}

func (r *retrying) Put(ctx context.Context, key string, body Body, opts PutOptions) (result PutResult, err error) {
	err = r.job(ctx, "put").do(ctx, func() error {
		result, err = r.s.Put(ctx, key, body, opts)
		return err
	})
	return result, err
}

func (r *retrying) Head(ctx context.Context, key string) (info Info, err error) {
	err = r.job(ctx, "head").do(ctx, func() error {
		info, err = r.s.Head(ctx, key)
		return err
	})
	return info, err
}

func (r *retrying) Delete(ctx context.Context, keys ...string) error {
	return r.job(ctx, "delete").do(ctx, func() error {
		err := r.s.Delete(ctx, keys...)
		keys = RemainingKeys(err, keys)
		return err
	})
}

func (r *retrying) List(ctx context.Context, prefix, after string, opts ListOptions) (page Page, err error) {
	err = r.job(ctx, "list").do(ctx, func() error {
		page, err = r.s.List(ctx, prefix, after, opts)
		return err
	})
	return page, err
}

func (r *retrying) GetRange(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	rr := &resumingReader{ctx: ctx, s: r.s, job: r.job(ctx, "get"), key: key, off: off, rest: n}
	if err := rr.open(ctx); err != nil {
		return nil, err
	}
	return rr, nil
}

// resumingReader reads rest bytes of an object from off, over as many connections as necessary.
type resumingReader struct {
	ctx  context.Context
	s    Store
	job  *job
	key  string
	off  int64
	rest int64
	body io.ReadCloser // nil after a failure
	err  error         // the final error, returned by all later reads
}

func (r *resumingReader) open(ctx context.Context) error {
	return r.job.do(r.ctx, func() (err error) {
		r.body, err = r.s.GetRange(ctx, r.key, r.off, r.rest)
		return err
	})
}

func (r *resumingReader) Read(p []byte) (int, error) {
	for r.err == nil {
		n, err := r.body.Read(p)
		r.off += int64(n)
		r.rest -= int64(n)
		if n > 0 {
			r.job.progress(n)
		}
		if err == io.EOF && r.rest > 0 {
			err = shortRead(r.key, r.rest)
		}
		switch {
		case err == nil:
			return n, nil
		case err == io.EOF || r.rest == 0:
			r.err = io.EOF
		default:
			r.err = r.reopen(err)
		}
		if n > 0 || r.err != nil {
			return n, r.err
		}
	}
	return 0, r.err
}

// reopen replaces a broken body with a new request.
func (r *resumingReader) reopen(err error) error {
	r.body.Close() // err already describes the failure
	r.body = nil
	if err = r.job.sleep(r.ctx, err); err != nil {
		return err
	}
	return r.open(WithPriority(r.ctx, Resumed))
}

func (r *resumingReader) Close() error {
	if r.err == nil {
		r.err = fmt.Errorf("%w: read of a closed body", ErrInvalid)
	}
	if r.body == nil {
		return nil
	}
	b := r.body
	r.body = nil
	return b.Close()
}

// shortRead is the error of a body that ended rest bytes early.
func shortRead(key string, rest int64) error {
	return fmt.Errorf("%w: %s: %d bytes missing: %w", ErrShort, key, rest, io.ErrUnexpectedEOF)
}

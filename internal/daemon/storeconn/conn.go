package storeconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/lifecyclewatch"
	"github.com/tierfs/tierfs/internal/keystore"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
	"github.com/tierfs/tierfs/internal/objstore/hedge"
	"github.com/tierfs/tierfs/internal/objstore/readahead"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/flow"
)

// Conn is a mount's connection to its object store. The exported fields never change, and all
// methods are safe for concurrent use.
type Conn struct {
	Store     *bucket.Bucket // for reads, and everything not listed below
	Uploads   *bucket.Bucket // for uploads
	Checks    *bucket.Bucket // for commands that a user waits for; see [FailFast]
	Keys      *keystore.Ring // those of all the buckets
	Polls     *bucket.Bucket // for periodic checks: one attempt, whose failure is not an outage
	Location  string         // the store's [URL]
	Lifecycle *lifecyclewatch.Tracker
	// ReadAhead is that of Store and Checks. It is empty until the caller sets its size.
	ReadAhead *readahead.Budget

	bare       objstore.Store
	unobserved objstore.Store // like Checks, but its failures do not count as an outage
	files      []string       // file versions at the time of opening; see fileVersions
	prefix     string
	log        *slog.Logger
	breaker    objstore.Breaker
	limiter    objstore.Limiter
	puts       flow.Requests

	mu        sync.Mutex // guards the fields below
	features  objstore.Features
	err       error     // why the last request got no response, or nil
	since     time.Time // time of the first of the consecutive failures
	responded bool      // to any request
	last      time.Time // when the last request ended; zero before the first
}

// maxReadBackoff is the longest backoff between two attempts of a read. It is well below the read
// timeout of every broker, so that a read that begins after an outage does not time out by joining
// a download that is still backing off.
const maxReadBackoff = 2 * time.Second

// Volume describes the volume that connects to its store.
type Volume struct {
	Root     int  // descriptor of the backing directory
	Known    bool // tierfs has mounted the directory before
	Takeover bool // the daemon takes over a running mount
}

// Connect opens the store of a mount. The store must respond at a volume's first mount, and may be
// unreachable at later mounts. A takeover succeeds even if the store cannot be opened, because a
// file that the settings name, such as a certificate, may have been removed since the mount.
func Connect(ctx context.Context, c *config.Config, v Volume, m *metrics.Metrics, log *slog.Logger) (*Conn, error) {
	known := v.Known || v.Takeover
	if c.Store.Backend == "fs" && !known {
		if err := initializeStore(ctx, c); err != nil {
			return nil, err
		}
	}
	files := fileVersions(c)
	bare, location, err := Open(ctx, c, v.Root, log)
	if err != nil && v.Takeover {
		log.Error("cannot open the store; tierfs retries when the store is needed", "err", err)
		location = URL(c)
		bare, err = newLazyStore(func(ctx context.Context) (objstore.Store, error) {
			s, _, err := Open(ctx, c, v.Root, log)
			return s, err
		}), nil
	}
	if err != nil {
		return nil, err
	}
	a := newConn(bare, c, m, log)
	a.Location = location
	a.files = files
	if v.Known {
		return a, nil
	}
	_, err = unlessHung(ctx, c, probeTimeout, func() (any, error) { return nil, a.probe(ctx) })
	if err != nil {
		return nil, errors.Join(fmt.Errorf("store %s: %w", location, err), a.Close())
	}
	return a, nil
}

// newConn wraps a store in the decorators that each kind of request needs.
func newConn(bare objstore.Store, c *config.Config, m *metrics.Metrics, log *slog.Logger) *Conn {
	if _, directory := bare.(*dirstore.PathStore); !directory {
		bare = newReplaceable(bare)
	}
	tracker := lifecyclewatch.NewTracker(bare, func() objstore.Store { return backendOf(bare) })
	a := &Conn{Lifecycle: tracker, bare: bare, prefix: c.Store.Prefix, log: log}
	seen := &observed{bare, a.observe, a.Lifecycle, &a.puts}
	a.unobserved = &mountedStore{FailFast(bare, m.Store, &a.limiter), bare}
	a.Keys = newRing(c, a.unobserved, log)
	a.ReadAhead = &readahead.Budget{}
	a.Store = a.withKeys(a.forReads(seen, c, m.Store)).WithReadAhead(a.ReadAhead)
	a.Uploads = a.withKeys(a.forUploads(seen, c, m.Store))
	a.Checks = a.withKeys(&mountedStore{FailFast(seen, m.Store, &a.limiter), bare}).WithReadAhead(a.ReadAhead)
	a.Polls = a.withKeys(objstore.WithDeadline(objstore.WithMetrics(bare, m.Store), objstore.DeadlineOptions{}))
	return a
}

// forReads is [objstore.Decorate] with second requests for late GETs. The metrics count both
// requests, but the breaker, the limiter and the retries see one attempt.
func (a *Conn) forReads(s objstore.Store, c *config.Config, m *metrics.Store) objstore.Store {
	s = objstore.WithDeadline(objstore.WithMetrics(s, m), objstore.DeadlineOptions{})
	if c.Store.Backend != "fs" {
		s = hedge.Wrap(s, func() bool {
			limit, _ := a.limiter.Limit()
			return limit > 0
		})
	}
	s = objstore.WithLimiter(objstore.WithBreaker(s, &a.breaker), &a.limiter, objstore.Ordinary)
	return objstore.WithRetry(s, objstore.RetryOptions{Max: maxReadBackoff, Metrics: m})
}

// forUploads is like forReads, but replaces crawling PUTs.
func (a *Conn) forUploads(s objstore.Store, c *config.Config, m *metrics.Store) objstore.Store {
	s = objstore.WithDeadline(objstore.WithMetrics(s, m), objstore.DeadlineOptions{})
	if c.Store.Backend != "fs" {
		s = hedge.WrapPuts(s)
	}
	s = objstore.WithLimiter(objstore.WithBreaker(s, &a.breaker), &a.limiter, objstore.Ordinary)
	return objstore.WithRetry(s, objstore.RetryOptions{Patience: upload.StoreRetryTimeout, Metrics: m})
}

// BreakerOpen reports whether the circuit breaker considers the store unreachable, and since when.
func (a *Conn) BreakerOpen() (since time.Time, open bool) { return a.breaker.Open() }

// Close closes the store.
func (a *Conn) Close() error { return errors.Join(a.Keys.Close(), Close(a.bare)) }

// probe tests each operation of the store once, and records the supported features.
func (a *Conn) probe(ctx context.Context) error {
	report, err := objstore.Probe(ctx, a.bare, a.prefix)
	a.observe(err)
	if err != nil {
		return err
	}
	for _, w := range report.Warnings {
		// The daemon compares lifecycle rules with the topics before it warns.
		if _, isRule := objstore.LifecycleRuleOf(w); !isRule {
			a.log.Warn("the store's configuration can interfere with tierfs", "store", a.Location, "warning", w)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.features = report.Features
	return nil
}

// Bounds of the backoff between probes of an unreachable store.
const (
	minProbeBackoff = time.Second
	maxProbeBackoff = time.Minute
)

// ProbeUntilReachable probes the store until it responds or ctx ends. Until then the store's
// features are unknown, and every upload is read back.
func (a *Conn) ProbeUntilReachable(ctx context.Context) {
	for n := 0; ; n++ {
		err := a.probe(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if n == 0 {
			a.log.Error(unavailableMessage(err), "store", a.Location, "err", err)
		}
		if !clock.Sleep(ctx, clock.Backoff(minProbeBackoff, maxProbeBackoff, n)) {
			return
		}
	}
}

// recheckAfter is how long after a failed request Recheck tests the store again.
const recheckAfter = 10 * time.Second

// Recheck sends a HEAD whenever the last request has failed for a transient reason and no other has
// followed it. An idle mount would otherwise report an outage until its next heartbeat.
func (a *Conn) Recheck(ctx context.Context) {
	store := objstore.WithDeadline(&observed{a.bare, a.observe, a.Lifecycle, &a.puts}, objstore.DeadlineOptions{})
	tick := time.NewTicker(recheckAfter / 2)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		a.mu.Lock()
		due := objstore.Retryable(a.err) && time.Since(a.last) >= max(recheckAfter, objstore.RetryAfter(a.err))
		a.mu.Unlock()
		if due {
			_, _ = store.Head(ctx, bucket.JoinKey(a.prefix, "probe")) // observed; "not found" is a response, too
		}
	}
}

func unavailableMessage(err error) string {
	if errors.Is(err, dirstore.ErrNotMounted) {
		return "the store is not mounted yet; tierfs serves local data, and uses the store as soon as it is mounted"
	}
	return "the store is unavailable; tierfs serves local data and keeps retrying"
}

// Features returns the optional features that a probe has found in the store.
func (a *Conn) Features() objstore.Features {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.features
}

// observe records the outcome of one attempt of a request.
func (a *Conn) observe(err error) {
	switch {
	case errors.Is(err, context.Canceled):
		return
	case errors.Is(err, objstore.ErrTransient), errors.Is(err, objstore.ErrAuth), errors.Is(err, objstore.ErrConfig),
		errors.Is(err, objstore.ErrThrottled), errors.Is(err, context.DeadlineExceeded):
	default: // any other error is a response from the store
		err = nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && a.err == nil {
		a.since = time.Now()
	}
	a.err = err
	a.last = time.Now()
	a.responded = a.responded || err == nil
}

// HasResponded reports whether the store has responded to any request.
func (a *Conn) HasResponded() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.responded
}

// Failing returns the time since which all requests have failed, and the last error. The error is
// nil if the store responded to the last request, or if no request has been sent yet.
func (a *Conn) Failing() (since time.Time, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.since, a.err
}

// ErrNoResponseYet is the result of [Conn.Reachable] until the first request has ended.
var ErrNoResponseYet = errors.New("not asked yet")

// Reachable returns nil if the store responded to the last request, and the reason otherwise.
func (a *Conn) Reachable() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last.IsZero() {
		return ErrNoResponseYet
	}
	return a.err
}

// UploadLimit returns the limit that the store or the link currently imposes on all uploads together.
func (a *Conn) UploadLimit() status.Limit {
	switch _, queued := a.limiter.Limit(); {
	case queued > 0:
		return status.LimitThrottling
	case a.puts.Saturated():
		return status.LimitLink
	}
	return status.NoLimit
}

// ForgetUploadRate keeps the uploads so far from counting for [Conn.UploadLimit].
func (a *Conn) ForgetUploadRate() { a.puts.Forget() }

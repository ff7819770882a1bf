package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/source"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/objstore/dirstore"
	"github.com/tierfs/tierfs/upload"
)

// access has the daemon's object store, with the decorators for each use, and what is known about it.
type access struct {
	bare     objstore.Store
	store    objstore.Store         // decorated, for reads and everything else
	uploads  objstore.Store         // decorated, for uploads
	pace     func(c *config.Config) // sets the deadlines of uploads by the settings
	files    []string               // the versions of files that the store was opened with: see stampsOf
	checks   objstore.Store         // decorated, for commands for which a user waits
	location string
	prefix   string
	log      *slog.Logger
	breaker  objstore.Breaker
	gate     objstore.Gate

	mu       sync.Mutex // guards what follows
	features objstore.Features
	err      error     // why the store did not answer the last request; nil if it did
	since    time.Time // when the first of the requests failed that have failed without a success between them
	last     time.Time // when the last request ended; zero: there has been none
}

// readPause is the longest pause between two tries of a read. It is well below the time
// that any broker's read may wait: so a read that begins after an outage does not join a
// fetch that pauses for longer than the read may wait.
const readPause = 2 * time.Second

// openAccess opens the store. At the first mount of a volume the store must answer; later it
// may be away. A takeover succeeds even if the store cannot be opened, because a file
// that the settings name, such as one with certificates, may have been removed since the
// mount was made.
func openAccess(ctx context.Context, c *config.Config, src *sourceDir, takeover bool, m *metrics.Metrics, log *slog.Logger) (*access, error) {
	known := src.known || takeover
	if c.Store.Backend == "fs" && !known {
		if err := initialiseStore(c); err != nil {
			return nil, err
		}
	}
	files := stampsOf(c)
	bare, location, err := openStore(ctx, c, src.fd, log)
	if err != nil && takeover {
		log.Error("cannot open the store; tierfs retries when the store is needed", "err", err)
		location = storeURL(c)
		bare, err = newLazyStore(func(ctx context.Context) (objstore.Store, error) {
			s, _, err := openStore(ctx, c, src.fd, log)
			return s, err
		}), nil
	}
	if err != nil {
		return nil, err
	}
	a := newAccess(bare, c, m, log)
	a.location, a.files = location, files
	if src.known {
		return a, nil
	}
	if err := a.probe(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("store %s: %w", location, err), a.close())
	}
	return a, nil
}

// newAccess adds to a store the decorators that each of its uses needs.
func newAccess(bare objstore.Store, c *config.Config, m *metrics.Metrics, log *slog.Logger) *access {
	if _, directory := bare.(*dirstore.Place); !directory {
		bare = newReplaceable(bare)
	}
	a := &access{bare: bare, prefix: c.Store.Prefix, log: log}
	seen := &observed{bare, a.observe}
	a.store = objstore.Decorate(seen, objstore.Options{Metrics: m.Store, Breaker: &a.breaker, Gate: &a.gate, Retry: objstore.RetryOptions{Max: readPause}})
	forUploads := func(c *config.Config) objstore.Store {
		return objstore.Decorate(seen, objstore.Options{
			Metrics:  m.Store,
			Breaker:  &a.breaker,
			Gate:     &a.gate,
			Deadline: uploadDeadline(c),
			Retry:    objstore.RetryOptions{Patience: upload.Patience},
		})
	}
	uploads := newReplaceable(forUploads(c))
	a.uploads = uploads
	a.pace = func(c *config.Config) {
		next := forUploads(c)
		uploads.now.Store(&next)
	}
	a.checks = &mountedStore{brief(seen, m.Store, &a.gate), bare}
	return a
}

// brief decorates a store so that calls fail soon when the store is away. They go last at the gate, which may be nil.
func brief(s objstore.Store, m *metrics.Store, g *objstore.Gate) objstore.Store {
	return objstore.Decorate(s, objstore.Options{
		Metrics: m, Gate: g, Priority: objstore.Housekeeping, Retry: objstore.RetryOptions{Patience: upload.Patience},
	})
}

func (a *access) close() error { return closeStore(a.bare) }

// probe tries the operations of the store once, and records what it supports.
func (a *access) probe(ctx context.Context) error {
	report, err := objstore.Probe(ctx, a.bare, a.prefix)
	a.observe(err)
	if err != nil {
		return err
	}
	for _, w := range report.Warnings {
		a.log.Warn("the store's configuration can interfere with tierfs", "store", a.location, "warning", w)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.features = report.Features
	return nil
}

// Pauses between probes of a store that does not answer.
const (
	firstProbePause = time.Second
	lastProbePause  = time.Minute
)

// probeUntil calls probe until the store answers. Until then it is not known what the store
// supports, and every upload is read back.
func (a *access) probeUntil(ctx context.Context) {
	for pause := firstProbePause; ; pause = min(2*pause, lastProbePause) {
		err := a.probe(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if pause == firstProbePause {
			a.log.Error(awayMessage(err), "store", a.location, "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// recheckAfter is how long a failure of the store may be its last known state.
const recheckAfter = 10 * time.Second

// recheck sends a HEAD whenever the last request has failed for a transient reason and no other has
// followed it. An idle mount would otherwise report an outage until its next heartbeat.
func (a *access) recheck(ctx context.Context) {
	store := objstore.WithDeadline(&observed{a.bare, a.observe}, objstore.DeadlineOptions{})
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
			_, _ = store.Head(ctx, source.JoinKey(a.prefix, "probe")) // observed; "not found" is a response, too
		}
	}
}

func awayMessage(err error) string {
	if errors.Is(err, dirstore.ErrNotMounted) {
		return "the store is not mounted yet; tierfs serves local data, and uses the store as soon as it is mounted"
	}
	return "the store is unavailable; tierfs serves local data and keeps retrying"
}

// known returns what the store supports.
func (a *access) known() objstore.Features {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.features
}

// observe records the outcome of one try of a request.
func (a *access) observe(err error) {
	switch {
	case errors.Is(err, context.Canceled):
		return
	case errors.Is(err, objstore.ErrTransient), errors.Is(err, objstore.ErrAuth), errors.Is(err, objstore.ErrConfig),
		errors.Is(err, objstore.ErrThrottled), errors.Is(err, context.DeadlineExceeded):
	default: // any other error is an answer of the store
		err = nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil && a.err == nil {
		a.since = time.Now()
	}
	a.err, a.last = err, time.Now()
}

// failing returns why the last request failed, and since when all have. It returns nil if the store has answered, or was not asked yet.
func (a *access) failing() (since time.Time, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.since, a.err
}

// reachable returns nil if the store has answered the last request, else the reason.
func (a *access) reachable() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last.IsZero() {
		return errors.New("not asked yet")
	}
	return a.err
}

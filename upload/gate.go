package upload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics"
)

// [Gate.Blocked] returns these errors.
var (
	// ErrPaused means that uploads, evictions and deletions are paused.
	ErrPaused = errors.New("uploads and evictions are paused; run `tierfs resume`")
	// ErrStopped means that the loops have returned.
	ErrStopped = errors.New("uploads and evictions have stopped")
)

// Env is what all loops of a volume use.
type Env struct {
	Volume *volume.Volume
	Gate   *gate
	// Unreachable reports whether the store's circuit breaker is open, and since when.
	Unreachable func() (since time.Time, unreachable bool)
	BackoffMax  time.Duration // between two tries of a failing request
	Log         *slog.Logger
	Metrics     *metrics.Upload // may be nil
}

// gate decides whether the loops may put, evict or delete now. Its methods are safe for concurrent use.
type gate struct {
	volume     *volume.Volume
	backoffMax time.Duration
	log        *slog.Logger

	// Uploads, Evictions and Deletions wake the three loops that wait for the gate to open.
	uploads, evictions, deletions wakeup

	// Changed fires when Paused or the owner changes, and at Stop.
	changed signal

	paused   atomic.Bool
	stopped  chan struct{} // closed by Stop
	disowned wakeup        // wakes KeepOwnership when another loop learns that this mount is not the owner

	mu           sync.Mutex // guards the fields below
	unknownSince time.Time  // when the ownership check began to fail; zero while it works
	ownerErr     error
	wasOwner     bool // this mount has been the owner
	refused      bool // the store has shown that this mount is not the owner
}

// newGate returns a gate that opens once the store has confirmed that this mount owns the volume.
func newGate(v *volume.Volume, backoffMax time.Duration, log *slog.Logger) *gate {
	return &gate{
		volume: v, backoffMax: backoffMax, log: log,
		uploads: newWakeup(), evictions: newWakeup(), deletions: newWakeup(),
		stopped: make(chan struct{}), disowned: newWakeup(),
	}
}

// Stop tells the waiting commands that the loops have returned. It may be called only once.
func (g *gate) Stop() {
	close(g.stopped)
	g.changed.fire()
}

// Pause prevents new uploads, evictions and deletions. Operations in flight may finish.
func (g *gate) Pause() {
	g.paused.Store(true)
	g.changed.fire()
}

// Resume undoes Pause.
func (g *gate) Resume() {
	g.paused.Store(false)
	g.wakeAll()
}

// Paused reports whether Pause was called and Resume was not called since.
func (g *gate) Paused() bool { return g.paused.Load() }

// mayAct reports whether anything may be put, evicted or deleted now.
func (g *gate) mayAct() bool { return !g.paused.Load() && g.volume.Owner.Err() == nil }

// mayDelete is mayAct for the loops that free a full store, which refuses the claim.
func (g *gate) mayDelete() bool { return !g.paused.Load() && g.volume.Owner.MayDelete() }

// wakeAll wakes every loop that waits for the gate.
func (g *gate) wakeAll() {
	g.uploads.wake()
	g.evictions.wake()
	g.deletions.wake()
	g.changed.fire()
}

// waitForOwner waits until the ownership check has produced a result or has failed.
func (g *gate) waitForOwner(ctx context.Context) error {
	for {
		changed := g.changed.wait()
		err := g.blocked()
		_, failed := g.OwnerUnknown()
		switch {
		case err == nil, errors.Is(err, ErrStopped), errors.Is(err, ErrPaused), errors.Is(err, ownership.ErrNotOwner):
			return err
		case failed != nil:
			return fmt.Errorf("%w: %w", err, failed)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// blocked returns the reason why uploads, evictions and deletions are not allowed now, or nil if
// they are allowed.
func (g *gate) blocked() error {
	select {
	case <-g.stopped:
		return ErrStopped
	default:
	}
	if g.paused.Load() {
		return ErrPaused
	}
	if err := g.volume.Owner.Err(); err != nil {
		return fmt.Errorf("cannot evict: %w", err)
	}
	return nil
}

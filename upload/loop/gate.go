package loop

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
	Gate   *Gate
	// Unreachable reports whether the store's circuit breaker is open, and since when.
	Unreachable func() (since time.Time, unreachable bool)
	BackoffMax  time.Duration // between two tries of a failing request
	Log         *slog.Logger
	Metrics     *metrics.Upload // may be nil
}

// Gate decides whether the loops may put, evict or delete now. Its methods are safe for concurrent use.
type Gate struct {
	volume     *volume.Volume
	backoffMax time.Duration
	log        *slog.Logger

	// Uploads, Evictions and Deletions wake the three loops that wait for the gate to open.
	Uploads, Evictions, Deletions Wakeup

	// Changed fires when Paused or the owner changes, and at Stop.
	Changed Signal

	paused   atomic.Bool
	stopped  chan struct{} // closed by Stop
	disowned Wakeup        // wakes KeepOwnership when another loop learns that this mount is not the owner

	mu           sync.Mutex // guards the fields below
	unknownSince time.Time  // when the ownership check began to fail; zero while it works
	ownerErr     error
	wasOwner     bool // this mount has been the owner
	refused      bool // the store has shown that this mount is not the owner
}

// NewGate returns a gate that opens once the store has confirmed that this mount owns the volume.
func NewGate(v *volume.Volume, backoffMax time.Duration, log *slog.Logger) *Gate {
	return &Gate{
		volume: v, backoffMax: backoffMax, log: log,
		Uploads: NewWakeup(), Evictions: NewWakeup(), Deletions: NewWakeup(),
		stopped: make(chan struct{}), disowned: NewWakeup(),
	}
}

// Stop tells the waiting commands that the loops have returned. It may be called only once.
func (g *Gate) Stop() {
	close(g.stopped)
	g.Changed.Fire()
}

// Pause prevents new uploads, evictions and deletions. Operations in flight may finish.
func (g *Gate) Pause() {
	g.paused.Store(true)
	g.Changed.Fire()
}

// Resume undoes Pause.
func (g *Gate) Resume() {
	g.paused.Store(false)
	g.WakeAll()
}

// Paused reports whether Pause was called and Resume was not called since.
func (g *Gate) Paused() bool { return g.paused.Load() }

// MayAct reports whether anything may be put, evicted or deleted now.
func (g *Gate) MayAct() bool { return !g.paused.Load() && g.volume.Owner.Err() == nil }

// MayDelete is MayAct for the loops that free a full store, which refuses the claim.
func (g *Gate) MayDelete() bool { return !g.paused.Load() && g.volume.Owner.MayDelete() }

// WakeAll wakes every loop that waits for the gate.
func (g *Gate) WakeAll() {
	g.Uploads.Wake()
	g.Evictions.Wake()
	g.Deletions.Wake()
	g.Changed.Fire()
}

// WaitForOwner waits until the ownership check has produced a result or has failed.
func (g *Gate) WaitForOwner(ctx context.Context) error {
	for {
		changed := g.Changed.Wait()
		err := g.Blocked()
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

// Blocked returns the reason why uploads, evictions and deletions are not allowed now, or nil if
// they are allowed.
func (g *Gate) Blocked() error {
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

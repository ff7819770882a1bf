package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/redundancy"
	"github.com/tierfs/tierfs/internal/silent"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/objstore"
	"github.com/tierfs/tierfs/tier"
)

// Unlimited as a size is no limit.
const Unlimited int64 = math.MaxInt64

// Errors of EvictNow.
var (
	// ErrPaused: uploads, evictions and deletions are paused.
	ErrPaused = errors.New("uploads and evictions are paused; run `tierfs resume`")
	// ErrStopped: the background has ended.
	ErrStopped = errors.New("uploads and evictions have stopped")
)

// Options configure the background of one volume. Comments give the meaning of a zero field where it is special.
type Options struct {
	Volume *tier.Volume
	// Store has its decorators: deadlines (with [FloorRate] as their rate) and
	// retries (with [Patience] as theirs). It is used for uploads only; evictions and
	// deletions use the volume's.
	Store objstore.Store
	// Features returns what the store is known to do by now. With nil or the zero value
	// every object is read back after its upload.
	Features func() objstore.Features
	// Away reports whether the store counts as away, because its breaker is open, and since when. nil: it never does.
	Away func() (since time.Time, away bool)
	// VerifyAlways reads every object back, whatever the store enforces.
	VerifyAlways bool
	// ConditionalWrites lets a PUT say that the key must be free, where the store
	// can do it. Keys are never used twice either way.
	ConditionalWrites bool
	// StorageClass is that of the segments' own objects; "" is the bucket's.
	StorageClass string

	Concurrency int           // uploads at once at most; 0: 4
	BackoffMax  time.Duration // longest pause between two tries of a partition; 0: 10 s
	// SegmentTimeout limits the upload of one segment. The time that its size needs at
	// [FloorRate] is added. 0: 90 s.
	SegmentTimeout time.Duration
	Bandwidth      int64 // bytes per second of all uploads together; 0, Unlimited: no limit

	Retention   Retention
	DeleteBatch int // uploads whose objects are deleted in one batch; 0: 300

	Housekeeping Housekeeping

	// Disk returns how full the local disk is. nil: the disk of the volume's root is asked.
	Disk func() (Disk, error)

	Log     *slog.Logger
	Metrics *metrics.Upload // may be nil
}

func (o Options) withDefaults() Options {
	if o.Away == nil {
		o.Away = func() (since time.Time, away bool) { return time.Time{}, false }
	}
	o.Concurrency = cmp.Or(max(o.Concurrency, 0), 4)
	o.BackoffMax = cmp.Or(max(o.BackoffMax, 0), 10*time.Second)
	o.SegmentTimeout = cmp.Or(max(o.SegmentTimeout, 0), 90*time.Second)
	o.DeleteBatch = cmp.Or(max(o.DeleteBatch, 0), 300)
	if o.Bandwidth <= 0 {
		o.Bandwidth = Unlimited
	}
	if o.Features == nil {
		o.Features = func() objstore.Features { return objstore.Features{} }
	}
	if o.Retention.For == nil {
		o.Retention.For = func(string) Rule { return Rule{} }
	}
	if o.Disk == nil {
		v := o.Volume
		o.Disk = func() (Disk, error) { return diskOf(v.StateDir()) }
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return o
}

// Background runs the loops of a volume. All methods may be called in parallel.
type Background struct {
	opt      Options                 // see Tune for those that change
	tuned    atomic.Pointer[Options] // nil before the first Tune
	paused   atomic.Bool
	uploader *uploader
	evictor  *evictor
	retirer  *retirer

	housekeeper *housekeeper
	losses      losses
	redundancy  redundancy.Monitor
	silent      silent.Monitor
	evicting    sync.Map // by *tier.File, a channel that is closed when its eviction has ended

	stopped  chan struct{} // closed when Run has returned
	changed  signal        // fires when Paused or the owner changes, and when Run returns
	disowned wakeup        // wakes keepOwnership when another loop learns that this mount is not the owner

	mu           sync.Mutex // guards what follows
	unknownSince time.Time  // since when the store cannot say who the owner is; zero while it can
	ownerErr     error
	wasOwner     bool // this mount has been the owner
	refused      bool // the store has said that it is not the owner
}

// New prepares the background; nothing runs before Run.
func New(opt Options) *Background {
	b := &Background{opt: opt.withDefaults(), stopped: make(chan struct{}), disowned: newWakeup()}
	b.uploader = newUploader(b)
	b.evictor = newEvictor(b)
	b.retirer = &retirer{b: b, wakeup: newWakeup()}
	b.housekeeper = &housekeeper{b, b.opt.Housekeeping}
	return b
}

// Run runs every loop until ctx ends, and returns nil when all have stopped. Running
// uploads are aborted then, and their intents have become tombstones. It may be called
// once.
func (b *Background) Run(ctx context.Context) error {
	defer b.changed.fire()
	defer close(b.stopped)
	var g errgroup.Group
	for _, loop := range []func(context.Context){
		b.keepOwnership, b.uploader.run, b.evictor.run, b.retirer.run, b.checkRoom, b.housekeeper.run, b.announce, b.observeSharing, b.observeVolumes,
	} {
		g.Go(func() error {
			loop(ctx)
			return nil
		})
	}
	return g.Wait()
}

// checkRoom keeps up the reserve for late writes. It has a loop of its own, so that writers that wait for room do not wait for an
// eviction or upload that hangs.
func (b *Background) checkRoom(ctx context.Context) {
	tick := time.NewTicker(evictTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			b.opt.Volume.CheckRoom()
		}
	}
}

// Pause lets no more uploads, evictions and deletions start. Running ones may finish.
func (b *Background) Pause() {
	b.paused.Store(true)
	b.changed.fire()
}

// Resume undoes Pause.
func (b *Background) Resume() {
	b.paused.Store(false)
	b.wakeAll()
}

// Paused reports whether Pause was called and Resume was not called since.
func (b *Background) Paused() bool { return b.paused.Load() }

// mayAct reports whether anything may be put, evicted or deleted now.
func (b *Background) mayAct() bool { return !b.paused.Load() && b.opt.Volume.Owner() == nil }

// wakeAll wakes every loop.
func (b *Background) wakeAll() {
	b.uploader.wakeup.wake()
	b.evictor.wakeup.wake()
	b.retirer.wakeup.wake()
	b.changed.fire()
}

const (
	claimTimeout = 30 * time.Second
	// A mount that is not the owner asks again after disownedMin, then after twice as long
	// each time, up to disownedMax. The answer may change: a store is mounted late, or the
	// original volume is found to be gone.
	disownedMin = 5 * time.Second
	disownedMax = time.Minute
)

// keepOwnership claims the volume, gives signs of life while this mount owns it, and claims it again while it does not.
func (b *Background) keepOwnership(ctx context.Context) {
	for n := 0; ; n++ {
		try, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Pressed), claimTimeout) // uploads wait for it
		err := b.opt.Volume.GiveSign(try)
		cancel()
		if ctx.Err() != nil {
			return
		}
		pause := backoff(n, b.opt.BackoffMax)
		switch {
		case err == nil:
			b.becameOwner()
			n, pause = -1, tier.SignInterval
		case errors.Is(err, tier.ErrNotOwner):
			b.notTheOwner(err)
			pause = min(disownedMin<<min(n, 10), disownedMax)
		case b.opt.Volume.Owner() != nil:
			b.ownerUnknown(err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		case <-b.disowned:
			n = -1
		}
	}
}

// becameOwner lets uploads, evictions and deletions begin or go on.
func (b *Background) becameOwner() {
	b.mu.Lock()
	news := b.refused || !b.wasOwner
	back := b.refused
	b.unknownSince, b.ownerErr, b.refused, b.wasOwner = time.Time{}, nil, false, true
	b.mu.Unlock()
	if back {
		b.opt.Log.Info("this mount now owns the volume; uploads, evictions and deletions resume")
	}
	if news {
		b.wakeAll()
	}
}

// ownerUnknown notes that the store cannot say who owns the volume, and logs the first time.
func (b *Background) ownerUnknown(err error) {
	b.mu.Lock()
	first := b.unknownSince.IsZero()
	if first {
		b.unknownSince = time.Now()
	}
	b.ownerErr = err
	b.mu.Unlock()
	b.changed.fire()
	if first {
		b.opt.Log.Warn("cannot check the volume's owner in the store; uploads, evictions and deletions are on hold", "err", err)
	}
}

// notTheOwner notes that this mount does not own the volume, and logs the first time.
func (b *Background) notTheOwner(err error) {
	b.mu.Lock()
	first := !b.refused
	b.unknownSince, b.ownerErr, b.refused = time.Time{}, nil, true
	b.mu.Unlock()
	if first {
		b.opt.Log.Error("this mount is not the volume's owner: nothing is uploaded, evicted or deleted; reads continue", "err", err)
	}
	b.changed.fire()
}

// learnedNotOwner is notTheOwner for the other loops. It makes keepOwnership ask again soon.
func (b *Background) learnedNotOwner(err error) {
	b.notTheOwner(err)
	b.disowned.wake()
}

// TakeOwnership makes this mount the volume's owner; see [tier.Volume.TakeOwnership].
func (b *Background) TakeOwnership(ctx context.Context, lost bool) error {
	ctx, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.Pressed), claimTimeout)
	defer cancel()
	err := b.opt.Volume.TakeOwnership(ctx, lost)
	if err == nil {
		b.becameOwner()
	}
	return err
}

// Patience is how long the store's own retries of a failing upload may go on. After that
// the uploader tries again: only then the failure shows as a stall, and only one upload at
// a time asks whether the store is back.
const Patience = 10 * time.Second

// backoff returns the pause after the n-th failure in a row, counted from 0.
func backoff(n int, most time.Duration) time.Duration {
	return min(100*time.Millisecond<<min(n, 30), most)
}

// waitForOwner waits until the store has said whether this mount owns the volume, or has failed to.
func (b *Background) waitForOwner(ctx context.Context) error {
	for {
		changed := b.changed.wait()
		err := b.blocked()
		b.mu.Lock()
		failed := b.ownerErr
		b.mu.Unlock()
		switch {
		case err == nil, errors.Is(err, ErrStopped), errors.Is(err, ErrPaused), errors.Is(err, tier.ErrNotOwner):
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

// blocked returns why nothing may be uploaded, evicted or deleted now; nil if it may.
func (b *Background) blocked() error {
	select {
	case <-b.stopped:
		return ErrStopped
	default:
	}
	if b.paused.Load() {
		return ErrPaused
	}
	if err := b.opt.Volume.Owner(); err != nil {
		return fmt.Errorf("cannot evict: %w", err)
	}
	return nil
}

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

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/clock"
	"github.com/tierfs/tierfs/internal/linux/diskpace"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/internal/volume/ownership"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/upload/redundancy"
	"github.com/tierfs/tierfs/upload/silent"
)

// Unlimited is the size or rate that means no limit.
const Unlimited int64 = math.MaxInt64

// EvictNow returns these errors.
var (
	// ErrPaused means that uploads, evictions and deletions are paused.
	ErrPaused = errors.New("uploads and evictions are paused; run `tierfs resume`")
	// ErrStopped means that [Background.Run] has returned.
	ErrStopped = errors.New("uploads and evictions have stopped")
)

// Options configure the background work of one volume. Every field is required, unless its comment
// gives the meaning of its zero value.
type Options struct {
	Volume *volume.Volume
	// Store must be decorated with deadlines, which report the progress of its requests, and with
	// retries for at most [StoreRetryTimeout]. It is used only for uploads; evictions and deletions
	// use the volume's store.
	Store *bucket.Bucket
	// Features returns the store's features that are known so far. While it returns the zero value,
	// every object is read back after its upload.
	Features func() objstore.Features
	// Unreachable reports whether the store is unreachable, meaning that its circuit breaker is open, and
	// since when.
	Unreachable func() (since time.Time, unreachable bool)
	// VerifyAlways causes every object to be read back, even if the store enforces checksums.
	VerifyAlways bool
	// ConditionalWrites makes each PUT conditional on the key not existing, if the store supports
	// that. Keys are never reused in either case.
	ConditionalWrites bool
	// StorageClass is the storage class of segment objects. "" selects the bucket's default.
	StorageClass string

	Concurrency int           // maximum concurrent uploads
	BackoffMax  time.Duration // maximum backoff of a partition
	// SegmentTimeout is how long the upload of a segment may wait for the store without progress.
	// Up to 30 s are added for bytes in network buffers.
	SegmentTimeout time.Duration
	Bandwidth      int64 // total for all uploads, in bytes per second; 0 or Unlimited for no limit

	Retention   Retention
	DeleteBatch int // uploads whose objects are deleted in one batch

	Housekeeping Housekeeping

	// PageCache returns the bytes of memory that the page cache can use.
	PageCache func() int64
	// Disk returns the usage of the local disk. If Disk is nil, the file system of the backing
	// directory is queried.
	Disk func() (Disk, error)

	Log     *slog.Logger
	Metrics *metrics.Upload // may be nil
}

func (o Options) withDefaults() Options {
	o.Bandwidth = cmp.Or(max(o.Bandwidth, 0), Unlimited)
	if o.Disk == nil {
		v := o.Volume
		o.Disk = func() (Disk, error) { return diskOf(v.Disk.State) }
	}
	return o
}

// Background runs the background loops of a volume. Its methods are safe for concurrent use.
type Background struct {
	opt       Options                 // the initial options; see Tune for the fields that can change
	volume    *volume.Volume          // the parts of opt.Volume
	tuned     atomic.Pointer[Options] // nil before the first Tune
	paused    atomic.Bool
	uploader  *uploader
	evictor   *evictor
	collector *collector
	manifests atomic.Pointer[Manifests] // nil before [Background.Manifests]

	housekeeper *housekeeper
	losses      losses
	redundancy  redundancy.Monitor
	silent      silent.Monitor
	evicting    sync.Map // maps a *volume.File to a channel that is closed when its eviction ends

	stopped  chan struct{} // closed when Run has returned
	changed  signal        // fires when Paused or the owner changes, and when Run returns
	disowned wakeup        // wakes keepOwnership when another loop learns that this mount is not the owner

	mu             sync.Mutex // guards the fields below
	unknownSince   time.Time  // when the ownership check began to fail; zero while it works
	ownerErr       error
	brokerReadsErr error // the latest result of keepBrokerReadsLocal
	wasOwner       bool  // this mount has been the owner
	refused        bool  // the store has shown that this mount is not the owner
}

// New returns a Background. Nothing runs until Run is called.
func New(opt Options) *Background {
	b := &Background{opt: opt.withDefaults(), volume: opt.Volume, stopped: make(chan struct{}), disowned: newWakeup()}
	b.uploader = newUploader(b)
	b.evictor = newEvictor(b)
	b.collector = &collector{b: b, wakeup: newWakeup()}
	b.housekeeper = &housekeeper{b: b, opt: b.opt.Housekeeping}
	b.volume.Table.SetSpaceRequest(b.requestSpace)
	return b
}

// Run runs all loops until ctx ends, and returns nil when they have stopped. By then, uploads in
// flight have been aborted and their intents have become tombstones. Run may be called only once.
func (b *Background) Run(ctx context.Context) error {
	defer b.changed.fire()
	defer close(b.stopped)
	ctx = b.volume.Pacer.For(ctx, diskpace.Upload)
	b.checkResources()

	var g errgroup.Group
	for _, loop := range []func(context.Context){
		b.keepOwnership, b.uploader.run, b.evictor.run, b.collector.run, b.maintainReserve, b.housekeeper.run, b.announce, b.observeSharing, b.observeVolumes,
		b.keepDeleted, b.keepBrokerReadsLocal, b.watchDamage, b.uploader.link.run,
	} {
		g.Go(func() error {
			loop(ctx)
			return nil
		})
	}
	return g.Wait()
}

// maintainReserve maintains the disk space that is reserved for write-back. It runs in its own
// loop, so that a hung eviction or upload does not delay writers that wait for free space.
func (b *Background) maintainReserve(ctx context.Context) {
	tick := time.NewTicker(evictTick)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			b.volume.Disk.Reserve.Resize()
			b.checkResources()
		}
	}
}

// Pause prevents new uploads, evictions and deletions. Operations in flight may finish.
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
func (b *Background) mayAct() bool { return !b.paused.Load() && b.volume.Owner.Err() == nil }

// mayDelete is mayAct for the loops that free a full store, which refuses the claim.
func (b *Background) mayDelete() bool { return !b.paused.Load() && b.volume.Owner.MayDelete() }

// wakeAll wakes every loop.
func (b *Background) wakeAll() {
	b.uploader.wakeup.wake()
	b.evictor.wakeup.wake()
	b.collector.wakeup.wake()
	b.changed.fire()
}

const (
	claimTimeout = 30 * time.Second
	// A mount that is not the owner checks again after disownedMin, and then doubles the interval
	// up to disownedMax. The result can change, for example if the store is mounted late or the
	// original volume turns out to be gone.
	disownedMin = 5 * time.Second
	disownedMax = time.Minute
)

// keepOwnership claims the volume, writes heartbeats while this mount owns it, and retries the
// claim while this mount does not.
func (b *Background) keepOwnership(ctx context.Context) {
	for n := 0; ; n++ {
		// uploads wait for the claim
		try, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.DiskPressure), claimTimeout)
		err := b.volume.Owner.Heartbeat(try)
		cancel()
		if ctx.Err() != nil {
			return
		}
		delay := backoff(n, b.opt.BackoffMax)
		switch {
		case err == nil:
			b.becameOwner()
			n = -1
			delay = ownership.HeartbeatInterval
		case errors.Is(err, ownership.ErrNotOwner):
			b.notTheOwner(err)
			delay = clock.Backoff(disownedMin, disownedMax, n)
		case b.volume.Owner.Err() != nil:
			b.ownerUnknown(err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		case <-b.disowned:
			n = -1
		}
	}
}

// becameOwner lets uploads, evictions and deletions start or resume.
func (b *Background) becameOwner() {
	b.mu.Lock()
	changed := b.refused || !b.wasOwner
	regained := b.refused
	b.unknownSince = time.Time{}
	b.ownerErr = nil
	b.refused = false
	b.wasOwner = true
	b.mu.Unlock()
	alert.Clear(b.opt.Log, "owner check")
	if regained {
		b.opt.Log.Info("this mount now owns the volume; uploads, evictions and deletions resume")
	}
	if changed {
		b.wakeAll()
	}
}

// ownerUnknown records that the ownership check has failed, and logs the first failure.
func (b *Background) ownerUnknown(err error) {
	b.mu.Lock()
	first := b.unknownSince.IsZero()
	if first {
		b.unknownSince = time.Now()
	}
	b.ownerErr = err
	b.mu.Unlock()
	b.changed.fire()

	message := "cannot check the volume's owner in the store; uploads, evictions and deletions are on hold"
	if b.volume.Owner.MayDelete() {
		message = "cannot claim the volume in a full store; uploads and evictions are on hold, and deletions continue"
		b.collector.wakeup.wake()
	}
	if first {
		b.opt.Log.Warn(message, "err", err, alert.Ongoing("owner check"))
	}
}

// notTheOwner records that this mount does not own the volume, and logs that the first time.
func (b *Background) notTheOwner(err error) {
	b.mu.Lock()
	first := !b.refused
	b.unknownSince = time.Time{}
	b.ownerErr = nil
	b.refused = true
	b.mu.Unlock()
	if first {
		b.opt.Log.Error("this mount is not the volume's owner: nothing is uploaded, evicted or deleted; reads continue", "err", err)
	}
	b.changed.fire()
}

// learnedNotOwner is notTheOwner for the other loops. It also makes keepOwnership check again soon.
func (b *Background) learnedNotOwner(err error) {
	b.notTheOwner(err)
	b.disowned.wake()
}

// TakeOwnership makes this mount the volume's owner; see [ownership.Manager.Take].
func (b *Background) TakeOwnership(ctx context.Context, lost bool) error {
	ctx, cancel := context.WithTimeout(objstore.WithPriority(ctx, objstore.DiskPressure), claimTimeout)
	defer cancel()
	err := b.volume.Owner.Take(ctx, lost)
	if err == nil {
		b.becameOwner()
	}
	return err
}

// StoreRetryTimeout is the timeout for the store's own retries of a failing upload. After that time the
// uploader takes over the retries. Only then does the failure show as a stall, and only one upload
// at a time tests whether the store has recovered.
const StoreRetryTimeout = 10 * time.Second

// backoff returns the delay after the n-th consecutive failure, counted from 0.
func backoff(n int, limit time.Duration) time.Duration {
	return clock.Backoff(100*time.Millisecond, limit, n)
}

// waitForOwner waits until the ownership check has produced a result or has failed.
func (b *Background) waitForOwner(ctx context.Context) error {
	for {
		changed := b.changed.wait()
		err := b.blocked()
		b.mu.Lock()
		failed := b.ownerErr
		b.mu.Unlock()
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
func (b *Background) blocked() error {
	select {
	case <-b.stopped:
		return ErrStopped
	default:
	}
	if b.paused.Load() {
		return ErrPaused
	}
	if err := b.volume.Owner.Err(); err != nil {
		return fmt.Errorf("cannot evict: %w", err)
	}
	return nil
}

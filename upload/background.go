package upload

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/upload/evict"
	"github.com/tierfs/tierfs/upload/flow"
	"github.com/tierfs/tierfs/upload/housekeep"
	"github.com/tierfs/tierfs/upload/loop"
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
	Bandwidth      int64 // total for all uploads, in bytes per second; 0 or flow.Unlimited for no limit

	Retention   evict.Retention
	DeleteBatch int // uploads whose objects are deleted in one batch

	Housekeeping housekeep.Options

	// PageCache returns the bytes of memory that the page cache can use.
	PageCache func() int64
	// Disk returns the usage of the local disk. If Disk is nil, the file system of the backing
	// directory is queried.
	Disk func() (evict.Disk, error)

	Log     *slog.Logger
	Metrics *metrics.Upload // may be nil
}

// Background runs the background loops of a volume. Its methods are safe for concurrent use.
type Background struct {
	Gate        *loop.Gate
	Evictor     *evict.Evictor
	Housekeeper *housekeep.Housekeeper

	opt       Options                 // the initial options; see Tune for the fields that can change
	volume    *volume.Volume          // the parts of opt.Volume
	tuned     atomic.Pointer[Options] // nil before the first Tune
	uploader  *uploader
	collector *housekeep.Collector
	manifests atomic.Pointer[Manifests] // nil before [Background.Manifests]
}

// New returns a Background. Nothing runs until Run is called.
func New(opt Options) *Background {
	opt.Bandwidth = cmp.Or(max(opt.Bandwidth, 0), flow.Unlimited)
	b := &Background{opt: opt, volume: opt.Volume, Gate: loop.NewGate(opt.Volume, opt.BackoffMax, opt.Log)}
	env := loop.Env{
		Volume: opt.Volume, Gate: b.Gate, Unreachable: opt.Unreachable, BackoffMax: opt.BackoffMax,
		Log: opt.Log, Metrics: opt.Metrics,
	}
	writeOverdue := func(ctx context.Context) error { return b.manifests.Load().writeOverdue(ctx) }

	b.uploader = newUploader(b)
	b.Evictor = evict.New(env, opt.Retention, opt.Disk, b.uploader)
	b.collector = housekeep.NewCollector(env, opt.DeleteBatch, writeOverdue)
	b.Housekeeper = housekeep.New(env, opt.Housekeeping)
	return b
}

// Run runs all loops until ctx ends, and returns nil when they have stopped. By then, uploads in
// flight have been aborted and their intents have become tombstones. Run may be called only once.
func (b *Background) Run(ctx context.Context) error {
	defer b.Gate.Stop()
	ctx = b.volume.Pacer.For(ctx, diskpacer.Upload)
	b.checkResources()

	var g errgroup.Group
	for _, run := range []func(context.Context){
		b.Gate.KeepOwnership,
		b.uploader.run,
		b.Evictor.Run,
		b.collector.Run,
		b.maintainReserve,
		b.Housekeeper.CompareStore,
		b.Housekeeper.Announce,
		b.Housekeeper.ObserveSharing,
		b.Housekeeper.ObserveVolumes,
		b.Housekeeper.KeepDeleted,
		b.Evictor.KeepBrokerReadsLocal,
		b.Evictor.WatchDamage,
		b.uploader.link.run,
	} {
		g.Go(func() error {
			run(ctx)
			return nil
		})
	}
	return g.Wait()
}

// StoreRetryTimeout is the timeout for the store's own retries of a failing upload. After that time the
// uploader takes over the retries. Only then does the failure show as a stall, and only one upload
// at a time tests whether the store has recovered.
const StoreRetryTimeout = 10 * time.Second

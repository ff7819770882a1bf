package deletion

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/share"
	"github.com/tierfs/tierfs/internal/linux"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/marker"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/metrics/alert"
)

const (
	// inUseBackoff is the longest delay before an upload that is still needed is checked again.
	inUseBackoff = time.Minute
	// RefusedBackoff is the longest delay before a deletion that the store refused is retried.
	RefusedBackoff = 10 * time.Minute
	// MaxRefused is how many uploads the store may refuse individually, without accepting any,
	// before the collector concludes that the store refuses all deletions.
	MaxRefused = 8
)

// Table is the collector's view of the volume's local state. The functions are called with no
// lock held, and may be called in parallel.
type Table struct {
	// Usage scans the segment table for references to the candidates. It must take every file's
	// lock.
	Usage func(candidates []marker.Marker) *Usage
	// Registration returns the registry entry that locates an upload's objects.
	Registration func(marker.Marker) (bucket.Registration, error)
	// Uncache drops an upload from the chunk cache.
	Uncache func(marker.Marker)
	// ForgetInode receives the inode of a removed tombstone, which is zero for most tombstones.
	ForgetInode func(linux.Handle)
	// ForgetIncarnations removes the registry entries and manifests of the given incarnations that
	// are no longer in use.
	ForgetIncarnations func(context.Context, []marker.Incarnation)
}

// Ownership tells the collector which objects this mount may delete. The rules of [Table] apply.
type Ownership struct {
	// Check fails unless the store confirms that this mount owns the volume.
	Check func(context.Context) error
	// Inherited reports whether a registration's objects belong to another volume.
	Inherited func(bucket.Registration) bool
	// IsClone reports whether the volume is a fork or the rehearsal of a restore.
	IsClone func() bool
	// Sharing reports whether the volume is currently in a sharing group.
	Sharing func() bool
}

// Options configure a [Collector].
type Options struct {
	Queue     *Queue
	Store     *bucket.Bucket
	Group     *share.Group
	Table     Table
	Ownership Ownership
	// Point runs a request to the store between two crash points.
	Point   backing.StepFunc
	Log     *slog.Logger
	Metrics *metrics.Tier // may be nil
}

// Collector deletes the objects of a queue's tombstones. Its methods may be called in parallel.
type Collector struct {
	opt Options

	decommissioning atomic.Bool // see [Collector.Drain]
	lastMember      atomic.Bool // the volume has left its groups, and they have no other member

	lastGuest atomic.Pointer[map[string]bool] // see [Collector.LeaveAsGuest]
}

// NewCollector returns a collector. It starts no goroutine: the caller decides when to collect.
func NewCollector(opt Options) *Collector { return &Collector{opt: opt} }

// candidate is a tombstone that has passed the local checks.
type candidate struct {
	Tombstone
	keys []string // the segment's object comes last; empty if another volume owns the objects
}

// Collect deletes the objects of the given tombstones, which come from [Queue.Due], and then the
// tombstones. It returns how many tombstones it removed. It postpones an upload that is still
// needed or that the store refuses to delete, and continues with the others. It deletes nothing
// unless the store confirms that this mount owns the volume.
func (c *Collector) Collect(ctx context.Context, due []Tombstone) (int, error) {
	ctx = objstore.WithPriority(ctx, objstore.Housekeeping)
	ready := c.candidates(due)
	if len(ready) == 0 {
		return 0, nil
	}

	// Ask the store before every batch. An operator may have given the volume to a copy of this
	// disk, whose broker still has the segments that were deleted here.
	if err := c.opt.Ownership.Check(ctx); err != nil {
		return 0, err
	}

	// The chunks go first, so that an erased object is in no cache. A release ends long after its deletion.
	for _, d := range ready {
		c.opt.Table.Uncache(d.Record)
	}
	done, storeErr := c.removeFromStore(ctx, ready)

	// The tombstones go after the objects, so that a crash repeats a deletion and leaks nothing.
	incarnations := make([]marker.Incarnation, len(done))
	for i, d := range done {
		if err := c.opt.Queue.Remove(d.Tombstone); err != nil {
			return i, err
		}
		c.opt.Table.ForgetInode(d.inode)
		c.logDeleted(ctx, d)
		incarnations[i] = d.Record.Incarnation
	}

	// The registry entries go last, because a tombstone needs its entry to find its objects.
	c.opt.Table.ForgetIncarnations(ctx, append(incarnations, c.opt.Queue.takeVacant()...))
	return len(done), storeErr
}

// removeFromStore releases the shared uploads and deletes the private ones. It returns those that
// no longer need their tombstones, also with an error.
func (c *Collector) removeFromStore(ctx context.Context, all []candidate) ([]candidate, error) {
	shared, private := c.splitShared(all)

	released, err := c.releaseAll(ctx, shared)
	if err != nil {
		return released, err
	}

	deleted, err := c.deleteAll(ctx, private)
	return append(released, deleted...), err
}

// candidates returns the tombstones whose objects the volume no longer needs, and postpones the
// others.
//
// It must read the segment table before the queue. Suppose that an open, unlinked segment becomes
// local just now. It drops its marker, and restarts the grace period for the reads of its object
// that are in flight. In the other order, candidates could see first the old due time and then no
// marker, and the object would be deleted under those reads.
func (c *Collector) candidates(due []Tombstone) (ready []candidate) {
	q := c.opt.Queue
	usage := c.opt.Table.Usage(Markers(due))

	for _, t := range due {
		if !q.unchanged(t) {
			continue
		}

		// A tombstone is not enough. The broker may still read the segment through an open
		// descriptor, or the upload may be the only copy of a segment whose marker is lost.
		blocked := usage.Blocked(t.Record)
		if blocked || usage.Referenced(t.Record) {
			q.postpone(t, inUseBackoff, blocked)
			continue
		}

		// The backup may still need the upload, for example to bring back a deleted topic.
		if q.suspendIfRetained(t) {
			continue
		}

		keys, err := c.keys(t.Record)
		if err != nil {
			c.opt.Log.Error("a tombstone refers to an unknown partition", "tombstone", t.name, "err", err, alert.Event())
			q.postpone(t, inUseBackoff, false)
			continue
		}
		ready = append(ready, candidate{t, keys})
	}
	return ready
}

// keys returns the keys of all objects that an upload may have written, or nil if the objects
// belong to another volume.
func (c *Collector) keys(rec marker.Marker) ([]string, error) {
	reg, err := c.opt.Table.Registration(rec)
	if err != nil {
		return nil, err
	}
	if c.opt.Ownership.Inherited(reg) { // a clone must not delete the original's objects
		return nil, nil
	}

	var sidecars, keys []string
	if rules, err := layout.Find(reg.Layout, 0); err == nil {
		sidecars = rules.SidecarSuffixes()
	}
	for _, suffix := range bucket.Suffixes(rec, sidecars) {
		keys = append(keys, reg.Key(rec, suffix))
	}
	return keys, nil
}

// deleteAll deletes the objects of private uploads, and returns the uploads that are gone. If the
// store refuses the batch, deleteAll retries each upload separately: an object lock or a policy
// can protect one object for years, which must not keep the others.
func (c *Collector) deleteAll(ctx context.Context, all []candidate) (deleted []candidate, err error) {
	var keys []string
	for _, d := range all {
		keys = append(keys, d.keys...)
	}

	lastErr := c.deleteKeys(ctx, keys)
	if lastErr == nil {
		return all, nil
	}
	if !isRefusal(lastErr) { // in an outage, separate requests would fail too
		return nil, lastErr
	}

	refused := 0
	for _, d := range all {
		// Without the permission to delete, each upload would cost a request and a warning.
		refusesAll := len(deleted) == 0 && refused == MaxRefused
		if refusesAll || ctx.Err() != nil {
			return deleted, lastErr
		}

		err := c.deleteKeys(ctx, d.keys)
		switch {
		case err == nil:
			deleted = append(deleted, d)
		case isRefusal(err):
			lastErr = err
			refused++
			c.postponeRefused(d, err)
		default:
			return deleted, err
		}
	}
	return deleted, nil
}

func (c *Collector) deleteKeys(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	return c.opt.Point("retire:delete", func() error { return c.opt.Store.Delete(ctx, keys...) })
}

// isRefusal reports whether an error may be specific to one key.
func isRefusal(err error) bool {
	return !objstore.Retryable(err) && !errors.Is(err, objstore.ErrConfig) && !errors.Is(err, context.Canceled)
}

// postponeRefused counts, logs and postpones an upload that the store refuses to delete.
func (c *Collector) postponeRefused(d candidate, err error) {
	c.opt.Queue.postpone(d.Tombstone, RefusedBackoff, false)
	if errors.Is(err, objstore.ErrFull) { // it has refused the deletion notice of an upload without a sidecar object
		return
	}
	c.opt.Metrics.DeletionRefused()
	c.opt.Log.Warn("the store refuses to delete the objects of an upload", "object", d.keys[len(d.keys)-1], "err", err, alert.Event())
}

func (c *Collector) logDeleted(ctx context.Context, d candidate) {
	if len(d.keys) == 0 || !c.opt.Log.Enabled(ctx, slog.LevelDebug) {
		return
	}
	message := "deleted from the store"
	if d.Record.Shared() {
		message = "released the reference to a shared object; the object is deleted when no volume references it"
	}
	c.opt.Log.Debug(message, "object", d.keys[len(d.keys)-1], "bytes", d.Record.Size)
}

package evict

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sync/errgroup"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload/flow"
)

// ErrNoTopic means that no topic matches the selection.
var ErrNoTopic = errors.New("no topic matches")

// RehydrateOptions are the options of a rehydration. See [Evictor.Rehydrate].
type RehydrateOptions struct {
	Topics func(topic string) bool // nil selects all topics
	// Off ends tiering for these topics: see [volume.Partition.EndTiering]. If Topics is nil, it also
	// applies to topics that are created later.
	Off       bool
	Bandwidth int64 // in bytes per second; 0 or flow.Unlimited for no limit
	// Resumed is set if a previous daemon has begun this rehydration. Its segments are unknown, so all
	// uploaded segments of the topics then stay local for a day.
	Resumed bool
	// Progress is called with the number of bytes downloaded so far and the total, by one goroutine
	// at a time. It may be nil.
	Progress func(done, total int64)
}

// RehydrateResult is the result of a rehydration.
type RehydrateResult struct {
	Back   Amount // segments that were rehydrated
	Before Amount // uploaded segments of the same topics that were already local
	// Partitions and GivenUp are set only with Off. They count the partitions that are no longer
	// tiered, and the segments whose objects will be deleted after the grace period.
	Partitions int64
	GivenUp    Amount
	Stayed     map[layout.Reason]Amount // segments that are still remote
}

// NoSpaceError reports that the disk has too little free space for a rehydration.
type NoSpaceError struct {
	Segments, Need, Free int64 // Need and Free are in bytes
	Percent              int   // maximum disk usage
}

func (e *NoSpaceError) Error() string {
	return fmt.Sprintf("rehydrating %s needs %d bytes, but only %d are available before the disk is %d %% full",
		english.Plural(int(e.Segments), "segment", ""), e.Need, e.Free, e.Percent)
}

const (
	// RehydrateConcurrency is the most segments in flight. Each also reads ahead with parallel
	// requests, as far as the store's memory budget allows.
	RehydrateConcurrency = 8
	// rehydrateTimeout is how long the store may keep failing before Rehydrate gives up.
	rehydrateTimeout = 2 * time.Minute
	// DownloadStallTimeout ends a Rehydrate whose requests hang instead of failing. It leaves time
	// for a failing store to be reported with its own error.
	DownloadStallTimeout = 2 * rehydrateTimeout
)

// Rehydrate rehydrates remote segments, the oldest of each topic first, while reads and writes
// continue. The segments then stay local for at least a day, unless the disk gets too full. If they
// do not all fit on the disk, Rehydrate fails with a [*NoSpaceError] and changes nothing.
//
// If Rehydrate fails or ctx ends, the rehydrated segments stay local, and another call continues
// with the rest.
func (e *Evictor) Rehydrate(ctx context.Context, o RehydrateOptions) (RehydrateResult, error) {
	ctx = e.Volume.Pacer.For(ctx, diskpacer.Rehydrate)
	r := &rehydration{e: e, o: o, limiter: flow.NewLimiter(cmp.Or(max(o.Bandwidth, 0), flow.Unlimited))}
	r.result.Stayed = map[layout.Reason]Amount{}
	if err := e.awaitScan(ctx); err != nil {
		return r.result, err
	}
	parts := r.partitions()
	if o.Topics != nil && len(parts) == 0 {
		return r.result, ErrNoTopic
	}
	if err := r.checkSpace(r.collect(parts)); err != nil {
		return r.result, err
	}
	if o.Off {
		var err error
		if parts, err = r.endTiering(); err != nil {
			return r.result, err
		}
	}
	segs := r.collect(parts) // list again, because an upload may have finished before tiering ended
	for _, s := range segs {
		if s.remote() {
			r.total += s.Record.Size
		} else {
			r.result.Before.Add(s.Record.Size)
		}
	}
	r.countUnavailable(parts)
	r.progress(0)
	err := r.rehydrateAll(ctx, segs)
	e.Log.Info("rehydrated segments", "segments", r.result.Back.Segments, "bytes", r.result.Back.Bytes, "left_tiering", r.result.GivenUp.Segments, "err", err)
	return r.result, err
}

// endTiering turns tiering off for the selected topics, and returns their partitions. Without a
// selection it marks the volume first, so that no partition that is created meanwhile is missed.
func (r *rehydration) endTiering() ([]*volume.Partition, error) {
	if r.o.Topics == nil {
		if err := backing.SetTieringOff(r.e.Volume.Disk.State); err != nil {
			return nil, fmt.Errorf("end tiering of the volume: %w", err)
		}
	}
	parts := r.partitions()
	for _, p := range parts {
		if err := p.EndTiering(); err != nil {
			return nil, fmt.Errorf("end tiering of %s: %w", p.Path(), err)
		}
		if p.Reason() == status.ReasonTieringOff { // excludes partitions that were never tiered
			r.result.Partitions++
		}
	}
	r.e.Log.Info("tiering has ended for topics; their objects are deleted once their segments are local",
		"partitions", len(parts), "future_topics", r.o.Topics == nil)
	return parts, nil
}

// countUnavailable counts the segments that stay remote because they are missing, or because no valid
// marker identifies their objects.
func (r *rehydration) countUnavailable(parts []*volume.Partition) {
	for _, m := range r.e.Volume.Damage.Missing() {
		if slices.Contains(parts, m.Partition) {
			count(r.result.Stayed, status.ReasonDamaged, m.Record.Size)
		}
	}

	for _, p := range parts {
		for _, s := range p.Segments() {
			if s.State == volume.Quarantined {
				r.stayed(storedSegment{s, p}, status.ReasonQuarantine)
			}
		}
		for range p.Holes() {
			count(r.result.Stayed, status.ReasonDamaged, 0)
		}
	}
}

// rehydrateAll rehydrates the segments, a few at a time.
func (r *rehydration) rehydrateAll(ctx context.Context, segs []storedSegment) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.watchdog = time.AfterFunc(DownloadStallTimeout, func() {
		cancel(fmt.Errorf("%w: no data has arrived for %v; check the store, and whether another rehydrate is running", ErrStalled, DownloadStallTimeout))
	})
	defer r.watchdog.Stop()
	g, each := errgroup.WithContext(objstore.WithPriority(ctx, objstore.Housekeeping))
	slots := r.e.Volume.Pacer.NewSlots(diskpacer.Rehydrate, RehydrateConcurrency)
	for _, s := range segs {
		if each.Err() != nil {
			break
		}
		if s.remote() || r.o.Off || r.o.Resumed {
			slots.Acquire()
			g.Go(func() error {
				defer slots.Release()
				return r.segment(each, s)
			})
		}
	}
	err := g.Wait()
	return cmp.Or(context.Cause(ctx), err)
}

// partitions returns the partitions of the selected topics, except those that the broker is
// deleting.
func (r *rehydration) partitions() []*volume.Partition {
	return slices.DeleteFunc(r.e.Volume.Table.Partitions(), func(p *volume.Partition) bool {
		return p.Reason() == layout.Deleted || (r.o.Topics != nil && !r.o.Topics(p.Name().Topic))
	})
}

// storedSegment is a segment that has an object in the store.
type storedSegment struct {
	volume.Segment
	p *volume.Partition // nil for one of [volume.Table.RenamedSegments]
}

func (s storedSegment) remote() bool { return !local(s.Segment) }

func (s storedSegment) String() string {
	if s.p == nil {
		return "the renamed segment " + s.Name()
	}
	return s.p.Path() + "/" + s.Name()
}

// gone reports whether the broker has deleted or replaced the segment.
func (s storedSegment) gone() bool {
	if s.p == nil {
		return false
	}
	segs := s.p.Segments()
	return !slices.ContainsFunc(segs, func(now volume.Segment) bool { return now.Start == s.Start && now.File == s.File })
}

// collect lists the segments that have an object, sorted by topic and age. If tiering ends for the whole
// volume, the files that belong to no log follow.
func (r *rehydration) collect(parts []*volume.Partition) (out []storedSegment) {
	for _, p := range parts {
		for _, s := range p.Segments() {
			if s.State != volume.Local && s.State != volume.Quarantined {
				out = append(out, storedSegment{s, p})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b storedSegment) int {
		return cmp.Or(
			cmp.Compare(a.p.Name().Topic, b.p.Name().Topic),
			cmp.Compare(a.Record.MaxTimestamp, b.Record.MaxTimestamp),
			cmp.Compare(a.Start, b.Start),
		)
	})
	if r.o.Off && r.o.Topics == nil {
		for _, s := range r.e.Volume.Table.RenamedSegments() {
			out = append(out, storedSegment{Segment: s})
		}
	}
	return out
}

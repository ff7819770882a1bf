package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/mount/control"
	"github.com/tierfs/tierfs/internal/mount/health"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/store/remote"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/segment"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

var _ admin.Daemon = (*daemon)(nil)

// Segments implements admin.Daemon.
func (d *daemon) Segments(partition string) ([]admin.Segment, error) {
	p, ok := d.volume.PartitionOf(partition)
	if !ok {
		return nil, fmt.Errorf("%s: %w: no partition with that name has segments", partition, admin.ErrNotFound)
	}
	segments := d.background.Segments(p)
	stays := d.background.Stays(p, segments)
	list := make([]admin.Segment, 0, len(segments))
	for i, s := range segments {
		line := admin.Segment{
			Stem: segment.Stem(s.Start), Size: s.Usage.Size, Allocated: s.Usage.Allocated, State: stateName(s.Segment), Why: string(s.Why), Odd: string(s.Odd()),
			WhyLabel: health.ReasonLabel(string(s.Why)),
		}
		if s.Held() && !s.Empty {
			line.End = &s.Record.End
			line.Stored = remote.StoredSize(s.Record)
		}
		first, last := d.volume.RecordTimes(s.Segment)
		line.First, line.Last = encodable(first), encodable(last)
		line.Object = d.volume.ObjectKey(s.Segment)
		if stay := stays[i]; stay != nil {
			line.Until = encodable(stay.Until)
			line.Kept = keptBy(stay)
			line.KeptLabel = health.ReasonLabel(line.Kept)
		}
		list = append(list, line)
	}
	return list, nil
}

// stateName returns a segment's state as the metrics name it, or the state of a quarantined
// segment.
func stateName(s tier.Segment) string {
	switch {
	case s.Empty:
		return tier.Uploaded.String()
	case s.State == tier.Local && s.Active:
		return "active"
	case s.State == tier.Local:
		return "sealed"
	case s.State == tier.Uploaded, s.State == tier.Quarantined:
		return s.State.String()
	}
	return "remote"
}

// Evict implements admin.Daemon.
func (d *daemon) Evict(ctx context.Context, what admin.EvictRequest, progress func(admin.EvictStep)) (admin.EvictResult, error) {
	_ = d.checkIdentity(ctx) // an error becomes the reason why segments stay local
	r, err := d.background.EvictNow(ctx, topicFilter(what.Topic), what.All, func(s upload.Step) { progress(admin.EvictStep(s)) })
	return evictResult(r), err
}

// PlanEviction serves `tierfs evict --dry-run`.
func (d *daemon) PlanEviction(ctx context.Context, what admin.EvictRequest) (admin.EvictResult, error) {
	r, err := d.background.PlanEviction(ctx, topicFilter(what.Topic), what.All)
	return evictResult(r), err
}

// topicFilter returns a function that matches topics against a pattern, or nil for all topics.
func topicFilter(pattern string) func(string) bool {
	if pattern == "" {
		return nil
	}
	return func(topic string) bool { return config.Match(pattern, topic) }
}

func evictResult(r upload.Result) admin.EvictResult {
	result := admin.EvictResult{
		Uploaded: r.Uploaded.Segments, UploadedBytes: r.Uploaded.Bytes,
		Evicted: r.Evicted.Segments, EvictedBytes: r.Evicted.Bytes,
		UploadedBefore: r.UploadedBefore.Segments, UploadedBeforeBytes: r.UploadedBefore.Bytes,
		EvictedBefore: r.EvictedBefore.Segments, EvictedBeforeBytes: r.EvictedBefore.Bytes,
		Stayed: []admin.Stayed{}, Cause: message(r.Cause),
	}
	all := slices.AppendSeq(slices.Collect(maps.Keys(r.Stayed)), maps.Keys(r.NotDue))
	slices.Sort(all)
	for _, why := range slices.Compact(all) {
		due, notDue := r.Stayed[why], r.NotDue[why]
		result.Stayed = append(result.Stayed, admin.Stayed{Reason: string(why), Segments: due.Segments + notDue.Segments, Bytes: due.Bytes + notDue.Bytes})
	}
	return result
}

// DropCache serves `tierfs cache drop`.
func (d *daemon) DropCache(ctx context.Context, what admin.CacheRequest) (admin.DropResult, error) {
	return control.DropChunks(ctx, d.volume, d.cache, what)
}

// WarmCache serves `tierfs cache warm`.
func (d *daemon) WarmCache(ctx context.Context, what admin.CacheRequest, progress func(admin.Progress)) (admin.WarmResult, error) {
	return control.WarmCache(ctx, d.volume, d.cache, d.settings().Cache, what, progress)
}

// Check implements admin.Daemon.
func (d *daemon) Check(ctx context.Context, what admin.CheckRequest, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error) {
	return control.Check(ctx, check.Options{
		Root: d.source.FD, Store: d.conn.Checks, Rules: d.volume.Layout(), Deep: what.Deep, MaxPerKind: what.Each, ListStable: d.volume.Unswapped,
		MissingKey: d.missingKey(ctx),
	}, report, progress)
}

// Pause implements admin.Daemon.
func (d *daemon) Pause(paused bool) {
	d.table.SetPaused(paused)
	if paused {
		now := time.Now()
		d.pausedSince.CompareAndSwap(nil, &now)
		d.background.Pause()
		return
	}
	d.pausedSince.Store(nil)
	d.background.Resume()
}

// ready returns nil if the mount serves reads and is allowed to tier. A store that is unreachable,
// or has not confirmed the owner yet, does not make the mount unready, because the broker can still
// serve its clients.
func (d *daemon) ready() error {
	select {
	case <-d.server.Done():
		return errors.New("unmounted")
	default:
	}
	if err := d.volume.Owner(); errors.Is(err, tier.ErrNotOwner) {
		return fmt.Errorf("uploads, evictions and deletions are suspended: %w; `tierfs status` shows the fix", err)
	}
	return nil
}

// Unmount implements admin.Daemon.
func (d *daemon) Unmount() error {
	d.flusher.Pause()
	defer d.flusher.Resume()
	err := d.server.Unmount()
	if !errors.Is(err, unix.EBUSY) {
		return err
	}
	return busyError(d.cfg.Mount.Mountpoint, d.server.Device(), err)
}

// stillMounted returns an error if the FUSE session has ended but the mount still exists. The dead
// mount is left in place, so that no broker starts directly on the backing directory.
func (d *daemon) stillMounted() error {
	point := d.cfg.Mount.Mountpoint
	m, mounted, err := mountinfo.At(point)
	if err == nil && mounted && m.Source == d.admin.Name() {
		return fmt.Errorf("%s: the kernel closed the FUSE connection; run `tierfs mount` again to replace the dead mount", point)
	}
	return err
}

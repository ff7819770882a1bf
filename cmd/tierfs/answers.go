package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/cachectl"
	"github.com/tierfs/tierfs/internal/check"
	"github.com/tierfs/tierfs/metrics"
	"github.com/tierfs/tierfs/mountinfo"
	"github.com/tierfs/tierfs/segment"
	"github.com/tierfs/tierfs/tier"
	"github.com/tierfs/tierfs/upload"
)

var _ admin.Daemon = (*daemon)(nil)

// Status implements admin.Daemon.
func (d *daemon) Status(topics bool) admin.Status {
	b := d.background.Status()
	return d.statusOf(&b, topics)
}

// statusOf adds to the status of the background what others know.
func (d *daemon) statusOf(b *upload.Status, topics bool) admin.Status {
	c, id := d.cache.Stats(), d.volume.Identity()
	name, _ := buildVersion()
	s := admin.Status{
		PID:                 os.Getpid(),
		Binary:              executable(),
		Holder:              admin.Holder{Kind: string(d.keep.Kind()), PID: d.keep.PID()},
		Writes:              d.writes.mode,
		WritesWhy:           d.writes.why,
		Takeovers:           d.table.Takeovers(),
		Version:             name,
		Source:              d.cfg.Mount.Source,
		Mountpoint:          d.cfg.Mount.Mountpoint,
		Volume:              id.ID,
		VolumeName:          id.Name,
		Owner:               b.Owner == nil,
		OwnerWhy:            message(b.Owner),
		Store:               admin.Store{Backend: d.cfg.Store.Backend, Location: d.access.Location},
		Paused:              b.Paused,
		Unread:              int64(b.Unread),
		Segments:            b.Segments,
		Bytes:               b.Bytes,
		NotEvictableBytes:   make(map[string]int64),
		UploadStalled:       b.Stalled,
		UploadStalledWhy:    b.StalledWhy,
		UploadLagBytes:      b.LagBytes,
		UploadOldestSeconds: b.Oldest.Seconds(),
		UploadsQueued:       int64(b.Queued),
		UploadsRunning:      int64(b.Running),
		ColdReadsWaiting:    int64(c.Waiting),
		Tombstones:          b.Tombstones,
		Shared:              sharedStatus(b),
		Odd:                 b.Odd,
		Quarantined:         b.Quarantined,
		Cache: admin.Cache{
			Bytes: c.Bytes, Budget: c.Budget, Chunks: int64(c.Chunks), Hits: c.Hits, Misses: c.Misses, Degraded: c.Degraded,
			RefetchedBytes: c.Refetched, WantedBytes: c.Wanted,
		},
	}
	s.Hostname, s.BrokerID = d.hostAndBroker()
	s.Bytes["cache"] = c.Bytes
	tellAmounts(&s, b)
	d.tellUnsafe(&s, b.Unstored)
	if err := d.access.Reachable(); err != nil {
		s.Store.Error = err.Error()
	} else {
		s.Store.Reachable = true
	}
	if rules := d.volume.Broker(); rules != nil {
		s.Layout = string(rules.Kind())
	}
	s.IdleRules, s.IdleRuleWarnings = d.idleRules()
	s.BrokerStarts = startList(d.volume.BrokerStarts())
	if topics {
		s.Topics = d.topicList(b.Topics)
	}
	s.Today = d.history.Today(d.requests())
	s.Cost = costOf(d.settings().Prices, b.Topics, s.Shared.SavedBytes, s.Today)
	d.tellCondition(&s, b)
	return s
}

// tellAmounts adds what stays local and why, and names each state and place, also those in which nothing is.
func tellAmounts(s *admin.Status, b *upload.Status) {
	for _, state := range metrics.States() {
		s.Segments[state] += 0
	}
	for _, place := range metrics.Places() {
		s.Bytes[place] += 0
	}
	for why, amount := range b.NotEvictable {
		s.NotEvictableBytes[string(why)] = amount.Bytes
	}
}

// tellUnsafe adds what would be lost with this disk, and what the store has lost.
func (d *daemon) tellUnsafe(s *admin.Status, oldest upload.Unstored) {
	s.UnstoredOldestSeconds = oldest.Age(time.Now()).Seconds()
	s.UnstoredOldest, s.UnstoredOldestActive = oldest.Partition, oldest.Active
	if rules := d.volume.Broker(); rules != nil && oldest.Active {
		s.UnstoredOldestCure = cmp.Or(rules.SealSetting(), rules.SizeSetting())
	}
	kept := d.background.Housekept()
	s.Missing, s.MissingFirst, s.Verified = kept.Missing, kept.First, kept.Verified
	s.Shared.SavedBytes = savedBytes(s.Shared.Bytes, kept, d.metrics.Upload.Moved())
}

// startList is what the status says of brokers that start; nil if there is none.
func startList(starts []tier.BrokerStart) (list []admin.BrokerStart) {
	for _, b := range starts {
		list = append(list, admin.BrokerStart{
			PID: int(b.PID), Since: b.Since, SegmentsOpened: b.Segments, EvictedBytesRead: b.Bytes,
		})
	}
	return list
}

// executable is the path of this process' binary, as far as it has one.
func executable() string {
	path, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return err.Error()
	}
	return path
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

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
			WhyLabel: reasonLabel(string(s.Why)),
		}
		if s.Held() && !s.Empty {
			line.End = &s.Record.End
		}
		first, last := d.volume.RecordTimes(s.Segment)
		line.First, line.Last = encodable(first), encodable(last)
		line.Object = d.volume.ObjectKey(s.Segment)
		if stay := stays[i]; stay != nil {
			line.Until, line.Kept = encodable(stay.Until), keptBy(stay)
			line.KeptLabel = reasonLabel(line.Kept)
		}
		list = append(list, line)
	}
	return list, nil
}

// stateName is a segment's state in the words of the metrics, or that of a
// segment whose bytes cannot be found.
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
	reasons := slices.AppendSeq(slices.Collect(maps.Keys(r.Stayed)), maps.Keys(r.NotDue))
	slices.Sort(reasons)
	for _, why := range slices.Compact(reasons) {
		due, notDue := r.Stayed[why], r.NotDue[why]
		result.Stayed = append(result.Stayed, admin.Stayed{Reason: string(why), Segments: due.Segments + notDue.Segments, Bytes: due.Bytes + notDue.Bytes})
	}
	return result
}

// DropCache serves `tierfs cache drop`.
func (d *daemon) DropCache(ctx context.Context, what admin.CacheRequest) (admin.DropResult, error) {
	return cachectl.DropChunks(ctx, d.volume, d.cache, what)
}

// WarmCache serves `tierfs cache warm`.
func (d *daemon) WarmCache(ctx context.Context, what admin.CacheRequest, progress func(admin.Progress)) (admin.WarmResult, error) {
	return cachectl.Warm(ctx, d.volume, d.cache, d.settings().Cache, what, progress)
}

// Check implements admin.Daemon.
func (d *daemon) Check(ctx context.Context, what admin.CheckRequest, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error) {
	return runCheck(ctx, check.Options{
		Root: d.source.FD, Store: d.access.Checks, Rules: d.volume.Layout(), Deep: what.Deep, Each: what.Each, Steady: d.volume.Unswapped,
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

// ready says whether the mount serves reads, and may tier. A store that is away, or has not said yet who owns the volume, is no reason to
// take the broker from its clients.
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
	return busy(d.cfg.Mount.Mountpoint, d.server.Device(), err)
}

// stillMounted is an error if the session has ended and the mount is still
// there: it is left, so that no broker starts on the bare source.
func (d *daemon) stillMounted() error {
	point := d.cfg.Mount.Mountpoint
	m, mounted, err := mountinfo.At(point)
	if err == nil && mounted && m.Source == d.admin.Name() {
		return fmt.Errorf("%s: the kernel closed the FUSE connection; run `tierfs mount` again to replace the dead mount", point)
	}
	return err
}

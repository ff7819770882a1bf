package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/mountstatus"
	"github.com/tierfs/tierfs/internal/daemon/volumeops"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/linux/diskpacer"
	"github.com/tierfs/tierfs/internal/recovery/check"
	"github.com/tierfs/tierfs/internal/volume"
	"github.com/tierfs/tierfs/metrics/health"
	"github.com/tierfs/tierfs/metrics/status"
	"github.com/tierfs/tierfs/upload"
	"github.com/tierfs/tierfs/upload/evict"
)

// volumeCommands serves the requests that list, check or move the volume's segments.
type volumeCommands struct {
	settings   *liveSettings
	root       int            // the backing directory
	store      *bucket.Bucket // fails fast during an outage
	volume     *volume.Volume
	cache      *chunkcache.Cache
	background *upload.Background
	manifests  *upload.Manifests
	keys       *keyMonitor
}

// Segments implements admin.Daemon.
func (c *volumeCommands) Segments(partition string) ([]admin.Segment, error) {
	p, ok := c.volume.Table.PartitionOf(partition)
	if !ok {
		return nil, fmt.Errorf("%s: %w: no partition with that name has segments", partition, admin.ErrNotFound)
	}
	segments := c.background.Evictor.Segments(p)
	stays := c.background.Evictor.LocalRetentions(p, segments)
	list := make([]admin.Segment, 0, len(segments))
	for i, s := range segments {
		line := admin.Segment{
			Stem: segment.FormatBaseOffset(s.Start), Size: s.Usage.Size, Allocated: s.Usage.Allocated, State: stateName(s.Segment), Why: string(s.Why), Anomaly: string(s.Anomaly()),
			WhyLabel: health.ReasonLabel(string(s.Why)),
		}
		if s.CountsAsUploaded() && !s.Empty {
			line.End = &s.Record.End
			line.Stored = remote.StoredSize(s.Record)
		}
		first, last := c.volume.Table.RecordTimes(s.Segment)
		line.First, line.Last = mountstatus.Encodable(first), mountstatus.Encodable(last)
		line.Object = c.volume.Table.ObjectKey(s.Segment)
		if stay := stays[i]; stay != nil {
			line.Until = mountstatus.Encodable(stay.Until)
			line.Kept = keptBy(stay)
			line.KeptLabel = health.ReasonLabel(line.Kept)
		}
		list = append(list, line)
	}
	return list, nil
}

// Partitions implements admin.Daemon.
func (c *volumeCommands) Partitions(topic string) []admin.Partition {
	list := []admin.Partition{}
	for _, p := range c.background.Evictor.Partitions(topic) {
		list = append(list, partitionLine(p))
	}
	return list
}

// PartitionList serves `tierfs ls` on a mount or a topic.
func (c *volumeCommands) PartitionList() admin.PartitionList {
	list := admin.PartitionList{Unread: int64(c.volume.Scanner.Remaining())}
	for _, p := range c.background.Evictor.AllPartitions() {
		list.Partitions = append(list.Partitions, admin.TopicPartition{Topic: p.Name, Partition: partitionLine(p)})
	}
	return list
}

func partitionLine(p evict.PartitionStatus) admin.Partition {
	line := admin.Partition{
		Path: p.Path, LocalBytes: p.LocalBytes, UploadedBytes: p.UploadedBytes, RemoteBytes: p.RemoteBytes,
		LagBytes: p.LagBytes, LocalLogBytes: p.LocalLogBytes, UploadedLogBytes: p.UploadedLogBytes,
	}
	for _, n := range p.Segments {
		line.Segments += n
	}
	return line
}

// stateName returns a segment's state as the metrics name it, or the state of a quarantined
// segment.
func stateName(s volume.Segment) string {
	switch {
	case s.Empty:
		return volume.Uploaded.String()
	case s.State == volume.Local && s.Active:
		return "active"
	case s.State == volume.Local:
		return "sealed"
	case s.State == volume.Uploaded, s.State == volume.Quarantined:
		return s.State.String()
	}
	return "remote"
}

// keptBy returns the rule that keeps a segment local. The values are released, and [health.ReasonLabel]
// has the text for display.
func keptBy(s *evict.LocalRetention) string {
	switch {
	case s.Recalled:
		return status.ReasonRehydrated
	case s.TopicUnknown:
		return status.ReasonTopicUnknown
	case s.Size == evict.Unlimited && s.Until.IsZero():
		return "retention: until the disk is full"
	case s.Size == evict.Unlimited:
		return "retention: age"
	case s.Until.IsZero():
		return fmt.Sprintf("retention: until its partition has %s", human.Size(s.Size))
	default:
		return fmt.Sprintf("retention: age, or until its partition has %s", human.Size(s.Size))
	}
}

// evictManifestTimeout is how long an eviction waits for the manifests to be written.
const evictManifestTimeout = time.Minute

// Evict implements admin.Daemon. It also writes the manifests, without which the commands that read
// the store do not find a new partition.
func (c *volumeCommands) Evict(ctx context.Context, what admin.EvictRequest, progress func(admin.EvictStep)) (admin.EvictResult, error) {
	_ = c.keys.checkIdentity(ctx) // an error becomes the reason why segments stay local
	r, err := c.background.Evictor.EvictNow(ctx, config.DecodeTopicFilter(what.Topic).Func(), what.All, func(s evict.Step) {
		progress(admin.EvictStep(s))
	})
	result := evictResult(r)
	// A command that has achieved nothing but a failure does not wait for the store again.
	isStored := r.EvictedBefore.Segments+r.UploadedBefore.Segments+r.Uploaded.Segments+r.Shared.Segments > 0
	if err == nil && (r.Evicted.Segments > 0 || (isStored && r.Cause == nil)) {
		ctx, cancel := context.WithTimeout(ctx, evictManifestTimeout)
		defer cancel()
		result.ManifestsPending = !c.manifests.Flush(ctx)
	}
	return result, err
}

// Repair implements admin.Daemon.
func (c *volumeCommands) Repair(ctx context.Context, repaired func(admin.EvictStep)) (admin.EvictResult, error) {
	_ = c.keys.checkIdentity(ctx) // an error becomes the reason why a repair fails
	r, err := c.background.Evictor.RepairNow(ctx, func(s evict.Step) { repaired(admin.EvictStep(s)) })
	return evictResult(r), err
}

// PlanEviction serves `tierfs evict --dry-run`.
func (c *volumeCommands) PlanEviction(ctx context.Context, what admin.EvictRequest) (admin.EvictResult, error) {
	r, err := c.background.Evictor.PlanEviction(ctx, config.DecodeTopicFilter(what.Topic).Func(), what.All)
	return evictResult(r), err
}

func evictResult(r evict.Result) admin.EvictResult {
	result := admin.EvictResult{
		Uploaded: r.Uploaded.Segments, UploadedBytes: r.Uploaded.Bytes,
		Shared: r.Shared.Segments, SharedBytes: r.Shared.Bytes,
		Evicted: r.Evicted.Segments, EvictedBytes: r.Evicted.Bytes,
		Repaired: r.Repaired.Segments, RepairedBytes: r.Repaired.Bytes,
		UploadedBefore: r.UploadedBefore.Segments, UploadedBeforeBytes: r.UploadedBefore.Bytes,
		EvictedBefore: r.EvictedBefore.Segments, EvictedBeforeBytes: r.EvictedBefore.Bytes,
		Stayed: []admin.Stayed{}, Cause: human.ErrorText(r.Cause),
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
func (c *volumeCommands) DropCache(ctx context.Context, what admin.CacheRequest) (admin.DropResult, error) {
	return volumeops.DropChunks(ctx, c.volume, c.cache, what)
}

// WarmCache serves `tierfs cache warm`.
func (c *volumeCommands) WarmCache(ctx context.Context, what admin.CacheRequest, progress func(admin.Progress)) (admin.WarmResult, error) {
	return volumeops.WarmCache(ctx, c.volume, c.cache, c.settings.current().Cache, what, progress)
}

// Check implements admin.Daemon.
func (c *volumeCommands) Check(ctx context.Context, what admin.CheckRequest, report func(admin.Finding), progress func(admin.Progress)) (admin.CheckResult, error) {
	return volumeops.Check(c.volume.Pacer.For(ctx, diskpacer.Check), check.Options{
		Root: c.root, Store: c.store, Rules: c.volume.Table.Broker(), Deep: what.Deep, MaxPerKind: what.Each, ListStable: c.volume.Disk.WithoutSwapsAt,
		MissingKey: c.keys.missingKey(ctx), Suspect: c.volume.Damage.SuspectFile,
	}, report, progress)
}

// TakeOwnership implements admin.Daemon.
func (c *volumeCommands) TakeOwnership(ctx context.Context, what admin.OwnRequest) error {
	switch name := c.volume.Owner.Identity().Name; {
	case what.Volume == "":
		return errors.New("the volume's name is missing")
	case what.Volume != name:
		return fmt.Errorf("the volume of this mount is %s, not %s; nothing was changed", name, what.Volume)
	}
	return c.background.Gate.TakeOwnership(ctx, what.Lost)
}
